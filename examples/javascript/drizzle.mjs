// Inserts, a transaction and a query, with Drizzle.
import { eq, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/libsql";
import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";

const db = drizzle({
  connection: { url: process.env.SYNCLINE_URL, authToken: process.env.SYNCLINE_TOKEN },
});
const people = sqliteTable("drizzle_people", {
  id: integer().primaryKey(),
  name: text().notNull().unique(),
  visits: integer().notNull().default(0),
});
await db.run(sql`DROP TABLE IF EXISTS ${people}`);
await db.run(sql`CREATE TABLE ${people} (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, visits INTEGER NOT NULL DEFAULT 0)`);

await db.insert(people).values([{ name: "ada" }, { name: "grace" }]);
await db.transaction(async (tx) => {
  await tx.update(people).set({ visits: sql`visits + 1` }).where(eq(people.name, "ada"));
});
console.log(await db.select({ name: people.name, visits: people.visits }).from(people).orderBy(people.id));
