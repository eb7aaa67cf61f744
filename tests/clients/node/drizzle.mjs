// npm drizzle-orm over @libsql/client, with its migrator.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { count, eq, like, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/libsql";
import { migrate } from "drizzle-orm/libsql/migrator";
import { blob, integer, real, sqliteTable, text } from "drizzle-orm/sqlite-core";
import { authToken, eventually, otherUrl, prefix, refused, restartNode, run, tokenTests, url } from "./harness.mjs";

const open = (url, options = {}) => drizzle({ connection: { url, authToken, ...options } });
const db = open(url);

const people = sqliteTable(`${prefix}_people`, {
  id: integer().primaryKey({ autoIncrement: true }),
  name: text().notNull().unique(),
  age: integer(),
  weight: real(),
  body: blob({ mode: "buffer" }),
  born: integer({ mode: "timestamp" }),
});
const things = sqliteTable(`${prefix}_things`, {
  id: integer().primaryKey(),
  owner: integer().notNull().references(() => people.id),
});

const columns = `"id" integer PRIMARY KEY AUTOINCREMENT NOT NULL, "name" text NOT NULL, "weight" real, "body" blob, "born" integer`;
const first = `CREATE TABLE \`${prefix}_people\` (${columns});
--> statement-breakpoint
CREATE UNIQUE INDEX \`${prefix}_people_name_unique\` ON \`${prefix}_people\` (\`name\`);
--> statement-breakpoint
CREATE TABLE \`${prefix}_things\` (\`id\` integer PRIMARY KEY NOT NULL, \`owner\` integer NOT NULL, FOREIGN KEY (\`owner\`) REFERENCES \`${prefix}_people\`(\`id\`) ON UPDATE no action ON DELETE no action);`;
// As drizzle-kit writes the rebuild of a table.
const second = `PRAGMA foreign_keys=OFF;
--> statement-breakpoint
CREATE TABLE \`__new_${prefix}_people\` (${columns}, "age" integer, CONSTRAINT "adult" CHECK("age" < 150));
--> statement-breakpoint
INSERT INTO \`__new_${prefix}_people\`("id", "name", "weight", "body", "born") SELECT "id", "name", "weight", "body", "born" FROM \`${prefix}_people\`;
--> statement-breakpoint
DROP TABLE \`${prefix}_people\`;
--> statement-breakpoint
ALTER TABLE \`__new_${prefix}_people\` RENAME TO \`${prefix}_people\`;
--> statement-breakpoint
PRAGMA foreign_keys=ON;
--> statement-breakpoint
CREATE UNIQUE INDEX \`${prefix}_people_name_unique\` ON \`${prefix}_people\` (\`name\`);`;

// Lays out the migrations as drizzle-kit does, and runs those that have not run.
async function migrateTo(steps) {
  const folder = mkdtempSync(join(tmpdir(), "drizzle-"));
  mkdirSync(join(folder, "meta"));
  const entries = steps.map((_, idx) => ({ idx, version: "6", when: 1700000000000 + idx, tag: `000${idx}_step`, breakpoints: true }));
  writeFileSync(join(folder, "meta/_journal.json"), JSON.stringify({ version: "7", dialect: "sqlite", entries }));
  steps.forEach((step, idx) => writeFileSync(join(folder, `000${idx}_step.sql`), step));
  await migrate(db, { migrationsFolder: folder, migrationsTable: `${prefix}_migrations` });
  rmSync(folder, { recursive: true });
}

const named = async (pattern, by = db) => (await by.select().from(people).where(like(people.name, pattern))).map((p) => p.name);
const hasCode = (code) => (error) => (error.cause ?? error).code === code;

await run({
  async schema() {
    for (const table of ["things", "people", "migrations"]) await db.run(sql.raw(`DROP TABLE IF EXISTS ${prefix}_${table}`));
    await migrateTo([first]);
    await migrateTo([first]);
    const [ada] = await db.all(sql`INSERT INTO ${people} (name) VALUES ('ada') RETURNING id`);
    await db.insert(things).values({ owner: ada.id });
  },

  async migration() {
    await migrateTo([first, second]);
    assert.deepEqual(await db.select({ name: people.name, age: people.age }).from(people), [{ name: "ada", age: null }]);
    assert.equal((await db.select().from(things)).length, 1, "the rebuild of a parent keeps its children");
    const ran = await db.all(sql.raw(`SELECT hash FROM ${prefix}_migrations`));
    assert.equal(ran.length, 2);
    await refused(() => db.insert(things).values({ owner: 4711 }), hasCode("SQLITE_CONSTRAINT"));
  },

  async transaction() {
    const seen = await db.transaction(async (tx) => {
      await tx.insert(people).values({ name: "grace", age: 1 });
      await tx.update(people).set({ age: sql`age + 1` }).where(eq(people.name, "grace"));
      await tx.transaction(async (nested) => {
        await nested.insert(people).values({ name: "nested and undone" });
        nested.rollback();
      }).catch(() => {});
      return tx.select({ age: people.age }).from(people).where(eq(people.name, "grace"));
    });
    assert.deepEqual(seen, [{ age: 2 }]);
    assert.deepEqual(await named("grace"), ["grace"]);
    assert.deepEqual(await named("nested%"), []);
  },

  async rollback() {
    const call = db.transaction(async (tx) => {
      await tx.insert(people).values({ name: "undone" });
      assert.deepEqual(await named("undone", tx), ["undone"]);
      assert.deepEqual(await named("undone"), [], "no other client sees it");
      tx.rollback();
    });
    await assert.rejects(call);
    assert.deepEqual(await named("undone"), []);
  },

  async batch() {
    const [inserted, found] = await db.batch([
      db.insert(people).values({ name: "batched" }),
      db.select({ n: count() }).from(people).where(eq(people.name, "batched")),
    ]);
    assert.equal(inserted.rowsAffected, 1);
    assert.deepEqual(found, [{ n: 1 }]);
    const bad = db.batch([db.insert(people).values({ name: "half" }), db.insert(people).values({ name: "ada" })]);
    await refused(() => bad, hasCode("SQLITE_CONSTRAINT"));
    assert.deepEqual(await named("half"), []);
  },

  async blobs() {
    const body = Buffer.from(new Uint8Array(100_000).map((_, i) => i * 31));
    const born = new Date("1815-12-10T00:00:00Z");
    await db.insert(people).values([{ name: "blob", body, weight: 1.5, born }, { name: "empty blob", body: Buffer.alloc(0) }]);
    const [full, empty] = await db.select().from(people).where(like(people.name, "%blob")).orderBy(people.id);
    assert.ok(full.body.equals(body));
    assert.equal(full.weight, 1.5);
    assert.deepEqual(full.born, born);
    assert.equal(empty.body.length, 0);
  },

  async integers_beyond_2_53() {
    const wide = open(url, { intMode: "bigint" });
    for (const value of [9007199254740993n, 9223372036854775807n, -9223372036854775808n]) {
      await wide.run(sql`UPDATE ${people} SET born = ${value} WHERE name = 'ada'`);
      assert.deepEqual(await wide.get(sql`SELECT born FROM ${people} WHERE name = 'ada'`), { born: value });
    }
    await db.update(people).set({ born: null }).where(eq(people.name, "ada"));
  },

  async errors() {
    await refused(() => db.insert(people).values({ name: "ada" }), hasCode("SQLITE_CONSTRAINT"));
    await refused(() => db.insert(things).values({ owner: 4711 }), hasCode("SQLITE_CONSTRAINT"));
    await refused(() => db.run(sql`SELEC 1`), hasCode("SQL_PARSE_ERROR"));
    await refused(() => db.run(sql`SELECT * FROM no_such_table`), hasCode("SQL_PARSE_ERROR"));
  },

  async large_result() {
    const series = sql`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 9000) SELECT i FROM n`;
    const found = await db.values(series);
    assert.equal(found.length, 9000);
  },

  async reads_its_writes() {
    for (let i = 0; i < 20; i++) {
      await db.insert(people).values({ name: `ryw${i}` });
      assert.deepEqual(await named(`ryw${i}`), [`ryw${i}`]);
    }
  },

  async a_write_shows_on_the_other_node() {
    await open(otherUrl).insert(people).values({ name: "from the other" });
    const deadline = Date.now() + 10_000;
    while ((await named("from the other")).length === 0) assert.ok(Date.now() < deadline, "it never showed");
  },

  async base_path() {
    const orders = open(`${url}/orders/`);
    await orders.run(sql.raw(`DROP TABLE IF EXISTS ${prefix}_orders`));
    await orders.run(sql.raw(`CREATE TABLE ${prefix}_orders (id INTEGER PRIMARY KEY)`));
    await orders.transaction((tx) => tx.run(sql.raw(`INSERT INTO ${prefix}_orders VALUES (1)`)));
    assert.deepEqual(await orders.all(sql.raw(`SELECT id FROM ${prefix}_orders`)), [{ id: 1 }]);
    await refused(() => db.run(sql.raw(`SELECT id FROM ${prefix}_orders`)), hasCode("SQL_PARSE_ERROR"));
  },

  ...tokenTests({
    open: (url, authToken) => open(url, { authToken }),
    read: (by) => named("%", by),
    writes: [
      (by) => by.insert(people).values({ name: "sneaked" }),
      (by) => by.transaction((tx) => tx.delete(people)),
      (by) => by.run(sql.raw(`CREATE TABLE ${prefix}_sneaked (a)`)),
    ],
  }),

  async reconnect() {
    restartNode();
    await eventually(() => db.insert(people).values({ name: "after the restart" }));
    assert.deepEqual(await named("after%"), ["after the restart"]);
  },
}, {
  read_only: "Drizzle opens every transaction for writing; db.$client.transaction(\"read\") is the way round",
});
