// Keeps notes with TypeORM, as notes_knex.mjs does with Knex: notes_typeorm.mjs URL
//
// TypeORM 1 has no driver for the interface of `sqlite3`, so package.json pins 0.3.
import { createInterface } from "node:readline";
import sqlite3 from "@libsql/sqlite3";
import { DataSource, EntitySchema } from "typeorm";

const Note = new EntitySchema({
  name: "notes",
  columns: { id: { type: "integer", primary: true, generated: true }, text: { type: "text" } },
});

const source = new DataSource({
  type: "sqlite",
  driver: sqlite3,
  database: process.argv[2],
  flags: sqlite3.OPEN_URI, // Otherwise TypeORM takes the URL for a path, and creates its folder.
  entities: [Note],
  synchronize: true,
});
await source.initialize();

async function add(manager, text) {
  const { identifiers } = await manager.insert(Note, { text });
  return [identifiers[0].id, text];
}

for await (const line of createInterface({ input: process.stdin })) {
  const read = (await source.manager.find(Note, { order: { id: "ASC" } })).map((note) => [note.id, note.text]);
  const first = await add(source.manager, line);
  const second = await source.transaction((manager) => add(manager, `${line}, in a transaction`));
  console.log(JSON.stringify({ read, added: [first, second] }));
}
