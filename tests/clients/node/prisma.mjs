// npm prisma's generated client over @prisma/adapter-libsql. Prisma 8 has no such adapter, so package.json pins 7.
//
// `prisma generate` has made ./generated of schema.prisma. Prisma Migrate speaks to no libSQL server; as
// its own guide says, the SQL that it writes is run by other means: here by the adapter.
import assert from "node:assert/strict";
import { PrismaLibSql } from "@prisma/adapter-libsql";
import { authToken, eventually, otherUrl, refused, restartNode, run, tokenTests, url } from "./harness.mjs";
import generated from "./generated/index.js";

const { PrismaClient } = generated;
const open = (url, token = authToken) =>
  new PrismaClient({ adapter: new PrismaLibSql({ url, authToken: token, intMode: "bigint" }) });
const db = open(url);
const script = async (sql, at = url) => {
  const adapter = await new PrismaLibSql({ url: at, authToken }).connect();
  await adapter.executeScript(sql);
  await adapter.dispose();
};
const named = async (name, by = db) => (await by.person.findMany({ where: { name: { startsWith: name } } })).map((p) => p.name);
// The adapter looks for SQLite's number of the error, which its client does not hand on: P2039 for
// everything, with the message in it.
const says = (code, words) => (error) => error.code === code && error.message.includes(words);

const columns = `"id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "name" TEXT NOT NULL, "wide" BIGINT, "body" BLOB, "weight" REAL, "born" DATETIME`;
const first = `
-- CreateTable
CREATE TABLE "prisma_person" (${columns});
-- CreateTable
CREATE TABLE "prisma_thing" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "ownerId" INTEGER NOT NULL,
  CONSTRAINT "prisma_thing_ownerId_fkey" FOREIGN KEY ("ownerId") REFERENCES "prisma_person" ("id") ON DELETE RESTRICT ON UPDATE CASCADE);
-- CreateIndex
CREATE UNIQUE INDEX "prisma_person_name_key" ON "prisma_person"("name");`;
const second = `
-- RedefineTables
PRAGMA defer_foreign_keys=ON;
PRAGMA foreign_keys=OFF;
CREATE TABLE "new_prisma_person" (${columns}, "age" INTEGER);
INSERT INTO "new_prisma_person" ("id", "name", "wide", "body", "weight", "born") SELECT "id", "name", "wide", "body", "weight", "born" FROM "prisma_person";
DROP TABLE "prisma_person";
ALTER TABLE "new_prisma_person" RENAME TO "prisma_person";
CREATE UNIQUE INDEX "prisma_person_name_key" ON "prisma_person"("name");
PRAGMA foreign_keys=ON;
PRAGMA defer_foreign_keys=OFF;`;

await run({
  async schema() {
    await script(`DROP TABLE IF EXISTS prisma_thing; DROP TABLE IF EXISTS prisma_person; ${first}`);
    await script(`INSERT INTO prisma_person (name) VALUES ('ada'); INSERT INTO prisma_thing ("ownerId") SELECT id FROM prisma_person;`);
    const owners = await db.thing.findMany({ select: { owner: { select: { name: true } } } });
    assert.deepEqual(owners, [{ owner: { name: "ada" } }]);
  },

  async migration() {
    await script(second);
    const ada = await db.person.findUniqueOrThrow({ where: { name: "ada" }, include: { things: true } });
    assert.deepEqual([ada.age, ada.things.length], [null, 1]);
  },

  async transaction() {
    const seen = await db.$transaction(async (tx) => {
      const grace = await tx.person.create({ data: { name: "grace", age: 1, things: { create: [{}, {}] } } });
      await tx.person.update({ where: { id: grace.id }, data: { age: { increment: 1 } } });
      return tx.person.findUnique({ where: { id: grace.id }, select: { age: true, things: true } });
    });
    assert.deepEqual([seen.age, seen.things.length], [2, 2]);
    assert.deepEqual(await named("grace"), ["grace"]);
  },

  async rollback() {
    const call = db.$transaction(async (tx) => {
      await tx.person.create({ data: { name: "undone" } });
      assert.deepEqual(await named("undone", tx), ["undone"]);
      throw new Error("no");
    });
    await assert.rejects(call, /^Error: no$/);
    assert.deepEqual(await named("undone"), []);
  },

  async batch() {
    const [made, many] = await db.$transaction([
      db.person.create({ data: { name: "batched" } }),
      db.person.createMany({ data: [{ name: "batched 2" }, { name: "batched 3" }] }),
    ]);
    assert.equal(made.name, "batched");
    assert.equal(many.count, 2);
    const halves = ["half", "ada"].map((name) => db.person.create({ data: { name } }));
    await refused(() => db.$transaction(halves), () => true);
    assert.deepEqual(await named("half"), []);
  },

  async blobs() {
    const body = new Uint8Array(100_000).map((_, i) => i * 31);
    const born = new Date("1815-12-10T00:00:00Z");
    await db.person.create({ data: { name: "blob", body, weight: 1.5, born } });
    await db.person.create({ data: { name: "empty blob", body: new Uint8Array() } });
    const back = await db.person.findUniqueOrThrow({ where: { name: "blob" } });
    assert.deepEqual(new Uint8Array(back.body), body);
    assert.deepEqual([back.weight, back.born], [1.5, born]);
    assert.equal((await db.person.findUniqueOrThrow({ where: { name: "empty blob" } })).body.length, 0);
  },

  async integers_beyond_2_53() {
    for (const wide of [9007199254740993n, 9223372036854775807n, -9223372036854775808n]) {
      await db.person.update({ where: { name: "ada" }, data: { wide } });
      assert.equal((await db.person.findUnique({ where: { name: "ada" } })).wide, wide);
    }
  },

  async errors() {
    await refused(() => db.person.create({ data: { name: "ada" } }), says("P2039", "UNIQUE constraint failed"));
    await refused(() => db.thing.create({ data: { ownerId: 4711 } }), says("P2039", "FOREIGN KEY constraint failed"));
    await refused(() => db.$queryRawUnsafe("SELEC 1"), says("P2010", "syntax error"));
    await refused(() => db.$queryRawUnsafe("SELECT * FROM no_such_table"), says("P2010", "no such table"));
  },

  async large_result() {
    const series = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 9000) SELECT i FROM n";
    assert.equal((await db.$queryRawUnsafe(series)).length, 9000);
  },

  async reads_its_writes() {
    for (let i = 0; i < 20; i++) {
      await db.person.create({ data: { name: `ryw${i}` } });
      assert.equal((await db.person.count({ where: { name: `ryw${i}` } })), 1);
    }
  },

  async a_write_shows_on_the_other_node() {
    const other = open(otherUrl);
    await other.person.create({ data: { name: "from the other" } });
    const deadline = Date.now() + 10_000;
    while ((await named("from the other")).length === 0) assert.ok(Date.now() < deadline, "it never showed");
    await other.$disconnect();
  },

  async base_path() {
    const at = `${url}/orders/`;
    await script(`DROP TABLE IF EXISTS prisma_thing; DROP TABLE IF EXISTS prisma_person; ${first} ${second}`, at);
    const orders = open(at);
    await orders.person.create({ data: { name: "of the orders" } });
    assert.deepEqual(await named("of the", orders), ["of the orders"]);
    assert.deepEqual(await named("of the"), []);
    await orders.$disconnect();
  },

  ...tokenTests({
    open,
    read: (by) => named("", by),
    writes: [
      (by) => by.person.create({ data: { name: "sneaked" } }),
      (by) => by.$transaction((tx) => tx.thing.deleteMany()),
      (by) => by.$executeRawUnsafe("CREATE TABLE prisma_sneaked (a)"),
    ],
  }),

  async reconnect() {
    restartNode();
    await eventually(() => db.person.create({ data: { name: "after the restart" } }));
    assert.deepEqual(await named("after"), ["after the restart"]);
  },
}, {
  read_only: "Prisma has no transactions that only read",
});
