// npm kysely with @libsql/kysely-libsql, which brings an older @libsql/client of its own.
import assert from "node:assert/strict";
import { LibsqlDialect } from "@libsql/kysely-libsql";
import { Kysely, sql } from "kysely";
import { Migrator } from "kysely/migration";
import { authToken, eventually, otherUrl, prefix, refused, restartNode, run, tokenTests, url } from "./harness.mjs";

const open = (url, options = {}) => new Kysely({ dialect: new LibsqlDialect({ url, authToken, ...options }) });
const db = open(url);
const [people, things] = [`${prefix}_people`, `${prefix}_things`];

const steps = {
  first: {
    async up(db) {
      await db.schema.createTable(people)
        .addColumn("id", "integer", (c) => c.primaryKey().autoIncrement())
        .addColumn("name", "text", (c) => c.notNull().unique())
        .addColumn("body", "blob")
        .execute();
      await db.schema.createTable(things)
        .addColumn("id", "integer", (c) => c.primaryKey())
        .addColumn("owner", "integer", (c) => c.notNull().references(`${people}.id`))
        .execute();
    },
  },
  second: {
    async up(db) {
      await db.schema.alterTable(people).addColumn("age", "integer").execute();
      await db.schema.createIndex(`${prefix}_age`).on(people).column("age").execute();
      await db.updateTable(people).set({ age: 36 }).execute();
    },
    async down(db) {
      await db.schema.dropIndex(`${prefix}_age`).execute();
      await db.schema.alterTable(people).dropColumn("age").execute();
    },
  },
};
const migrator = new Migrator({
  db,
  provider: { getMigrations: async () => steps },
  migrationTableName: `${prefix}_migration`,
  migrationLockTableName: `${prefix}_migration_lock`,
});
async function migrated(results) {
  const { error, results: ran } = await results;
  if (error) throw error;
  return ran.map((r) => `${r.migrationName} ${r.direction} ${r.status}`);
}

const named = async (name, by = db) => (await by.selectFrom(people).select("name").where("name", "like", name).execute()).map((p) => p.name);
const hasCode = (code) => (error) => error.code === code;

await run({
  async schema() {
    for (const table of [things, people, `${prefix}_migration`, `${prefix}_migration_lock`]) {
      await db.schema.dropTable(table).ifExists().execute();
    }
    assert.deepEqual(await migrated(migrator.migrateTo("first")), ["first Up Success"]);
    const tables = await db.introspection.getTables();
    const table = tables.find((t) => t.name === people);
    assert.deepEqual(table.columns.map((c) => c.name), ["id", "name", "body"]);
    assert.ok(!tables.some((t) => t.name.startsWith("_syncline")), "internal tables do not show");
    const { insertId } = await db.insertInto(people).values({ name: "ada" }).executeTakeFirstOrThrow();
    await db.insertInto(things).values({ owner: insertId }).execute();
  },

  async migration() {
    assert.deepEqual(await migrated(migrator.migrateToLatest()), ["second Up Success"]);
    assert.deepEqual(await db.selectFrom(people).select(["name", "age"]).execute(), [{ name: "ada", age: 36 }]);
    assert.deepEqual(await migrated(migrator.migrateDown()), ["second Down Success"]);
    assert.deepEqual(await migrated(migrator.migrateToLatest()), ["second Up Success"]);
  },

  async transaction() {
    const seen = await db.transaction().execute(async (tx) => {
      await tx.insertInto(people).values({ name: "grace", age: 1 }).execute();
      await tx.updateTable(people).set((e) => ({ age: e("age", "+", 1) })).where("name", "=", "grace").execute();
      return tx.selectFrom(people).select("age").where("name", "=", "grace").execute();
    });
    assert.deepEqual(seen, [{ age: 2 }]);
    assert.deepEqual(await named("grace"), ["grace"]);
  },

  async rollback() {
    // Kysely gives a SQLite dialect one connection, so a query on `db` would wait for the transaction to end.
    const other = open(url);
    const call = db.transaction().execute(async (tx) => {
      await tx.insertInto(people).values({ name: "undone" }).execute();
      assert.deepEqual(await named("undone", tx), ["undone"]);
      assert.deepEqual(await named("undone", other), [], "no other client sees it");
      throw new Error("no");
    });
    await assert.rejects(call, /^Error: no$/);
    assert.deepEqual(await named("undone"), []);
    await other.destroy();
  },

  async blobs() {
    const body = new Uint8Array(100_000).map((_, i) => i * 31);
    await db.insertInto(people).values([{ name: "blob", body }, { name: "empty blob", body: new Uint8Array() }]).execute();
    const found = await db.selectFrom(people).select("body").where("name", "like", "%blob").orderBy("id").execute();
    assert.deepEqual(new Uint8Array(found[0].body), body);
    assert.equal(found[1].body.byteLength, 0);
  },

  async integers_beyond_2_53() {
    const wide = open(url, { intMode: "bigint" });
    for (const value of [9007199254740993n, 9223372036854775807n, -9223372036854775808n]) {
      await wide.updateTable(people).set({ age: value }).where("name", "=", "ada").execute();
      assert.deepEqual(await wide.selectFrom(people).select("age").where("name", "=", "ada").execute(), [{ age: value }]);
    }
    await db.updateTable(people).set({ age: 36 }).where("name", "=", "ada").execute();
    await wide.destroy();
  },

  async errors() {
    await refused(() => db.insertInto(people).values({ name: "ada" }).execute(), hasCode("SQLITE_CONSTRAINT"));
    await refused(() => db.insertInto(things).values({ owner: 4711 }).execute(), hasCode("SQLITE_CONSTRAINT"));
    await refused(() => sql`SELEC 1`.execute(db), hasCode("SQL_PARSE_ERROR"));
    await refused(() => db.selectFrom("no_such_table").selectAll().execute(), hasCode("SQL_PARSE_ERROR"));
  },

  async large_result() {
    const series = sql`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 9000) SELECT i FROM n`;
    assert.equal((await series.execute(db)).rows.length, 9000);
  },

  async reads_its_writes() {
    for (let i = 0; i < 20; i++) {
      await db.insertInto(people).values({ name: `ryw${i}` }).execute();
      assert.deepEqual(await named(`ryw${i}`), [`ryw${i}`]);
    }
  },

  async a_write_shows_on_the_other_node() {
    await open(otherUrl).insertInto(people).values({ name: "from the other" }).execute();
    const deadline = Date.now() + 10_000;
    while ((await named("from the other")).length === 0) assert.ok(Date.now() < deadline, "it never showed");
  },

  async base_path() {
    const orders = open(`${url}/orders/`);
    const table = `${prefix}_orders`;
    await orders.schema.dropTable(table).ifExists().execute();
    await orders.schema.createTable(table).addColumn("id", "integer", (c) => c.primaryKey()).execute();
    await orders.transaction().execute((tx) => tx.insertInto(table).values({ id: 1 }).execute());
    assert.deepEqual(await orders.selectFrom(table).selectAll().execute(), [{ id: 1 }]);
    await refused(() => db.selectFrom(table).selectAll().execute(), hasCode("SQL_PARSE_ERROR"));
    await orders.destroy();
  },

  ...tokenTests({
    open: (url, authToken) => open(url, { authToken }),
    read: (by) => named("%", by),
    writes: [
      (by) => by.insertInto(people).values({ name: "sneaked" }).execute(),
      (by) => by.transaction().execute((tx) => tx.deleteFrom(people).execute()),
      (by) => by.schema.createTable(`${prefix}_sneaked`).addColumn("a", "integer").execute(),
    ],
  }),

  async reconnect() {
    restartNode();
    await eventually(() => db.insertInto(people).values({ name: "after the restart" }).execute());
    assert.deepEqual(await named("after%"), ["after the restart"]);
  },
}, {
  read_only: "the dialect opens every transaction for writing, whatever setAccessMode says",
  batch: "Kysely has no batches",
});
