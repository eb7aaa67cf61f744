// Keeps notes with Knex: notes_knex.mjs URL
//
// For each line of input, it reads the notes, adds one alone and one in a transaction, and prints what it read and added.
import { createInterface } from "node:readline";
import sqlite3 from "@libsql/sqlite3";
import Knex from "knex";
import SqliteClient from "knex/lib/dialects/sqlite3/index.js";

// The README of @libsql/sqlite3 sets Knex up in this way.
class LibsqlClient extends SqliteClient {
  _driver() {
    return sqlite3;
  }
}

const knex = Knex({ client: LibsqlClient, connection: { filename: process.argv[2] }, useNullAsDefault: true });
if (!(await knex.schema.hasTable("notes"))) {
  await knex.schema.createTable("notes", (table) => {
    table.increments();
    table.text("text");
  });
}

async function add(db, text) {
  const [id] = await db("notes").insert({ text });
  return [id, text];
}

for await (const line of createInterface({ input: process.stdin })) {
  const read = (await knex("notes").orderBy("id")).map((note) => [note.id, note.text]);
  const first = await add(knex, line);
  const second = await knex.transaction((transaction) => add(transaction, `${line}, in a transaction`));
  console.log(JSON.stringify({ read, added: [first, second] }));
}
