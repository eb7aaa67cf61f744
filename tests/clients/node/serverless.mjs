// npm @tursodatabase/serverless: one stream a connection, every statement over /v3/cursor.
import assert from "node:assert/strict";
import { connect } from "@tursodatabase/serverless";
import { authToken, eventually, otherUrl, prefix, refused, restartNode, run, tokenTests, url } from "./harness.mjs";

const open = (url, token = authToken) => connect({ url, authToken: token });
const db = open(url);
const people = `${prefix}_people`;
const hasCode = (code) => (error) => error.code === code;
const named = async (pattern, by = db) => (await by.all(`SELECT name FROM ${people} WHERE name LIKE ? ORDER BY id`, [pattern])).map((p) => p.name);

await run({
  async schema() {
    await db.exec(`
      DROP TABLE IF EXISTS ${prefix}_things;
      DROP TABLE IF EXISTS ${people};
      CREATE TABLE ${people} (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, body ANY);
      CREATE TABLE ${prefix}_things (id INTEGER PRIMARY KEY, owner INTEGER NOT NULL REFERENCES ${people}(id));
    `);
    const ada = await db.run(`INSERT INTO ${people} (name) VALUES (?)`, ["ada"]);
    assert.equal(ada.changes, 1);
    await db.run(`INSERT INTO ${prefix}_things (owner) VALUES (:owner)`, { owner: ada.lastInsertRowid });
    const statement = await db.prepare(`SELECT id, name AS who FROM ${people}`);
    assert.deepEqual(statement.columns().map((c) => c.name), ["id", "who"]);
    assert.deepEqual(await statement.all(), [{ id: ada.lastInsertRowid, who: "ada" }]);
  },

  // As an ORM would have it: the parent is rebuilt in one transaction while its child's keys rest.
  async migration() {
    await db.exec("PRAGMA foreign_keys = OFF");
    await db.batch([
      `CREATE TABLE ${people}_new (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, body ANY, age INTEGER)`,
      `INSERT INTO ${people}_new SELECT id, name, body, 36 FROM ${people}`,
      `DROP TABLE ${people}`,
      `ALTER TABLE ${people}_new RENAME TO ${people}`,
    ], "write");
    await db.exec("PRAGMA foreign_keys = ON");
    assert.deepEqual(await db.all(`SELECT name, age FROM ${people}`), [{ name: "ada", age: 36 }]);
    assert.equal((await db.all(`SELECT * FROM ${prefix}_things`)).length, 1);
    const names = (await db.all("SELECT name FROM sqlite_master")).map((row) => row.name);
    assert.ok(!names.some((name) => name.startsWith("_syncline")), "internal tables do not show");
  },

  async transaction() {
    const insert = db.transactionAsync(async (tx, name) => {
      await tx.run(`INSERT INTO ${people} (name, age) VALUES (?, 1)`, [name]);
      await tx.run(`UPDATE ${people} SET age = age + 1 WHERE name = ?`, [name]);
      return tx.get(`SELECT age FROM ${people} WHERE name = ?`, [name]);
    });
    assert.deepEqual(await insert("grace"), { age: 2 });
    assert.ok(!db.inTransaction);
    assert.deepEqual(await named("grace"), ["grace"]);
  },

  async rollback() {
    const other = open(url);
    const call = db.transactionAsync(async (tx) => {
      await tx.run(`INSERT INTO ${people} (name) VALUES ('undone')`);
      assert.deepEqual(await named("undone", tx), ["undone"]);
      assert.deepEqual(await named("undone", other), [], "no other client sees it");
      throw new Error("no");
    });
    await assert.rejects(call(), /^Error: no$/);
    assert.deepEqual(await named("undone"), []);
    await other.close();
  },

  async read_only() {
    await db.exec("BEGIN TRANSACTION READONLY");
    assert.equal((await named("ada")).length, 1);
    await refused(() => db.run(`INSERT INTO ${people} (name) VALUES ('sneaked')`), (e) => typeof e.code === "string");
    await db.exec("ROLLBACK");
    assert.deepEqual(await named("sneaked"), []);
  },

  async batch() {
    const [inserted, counted] = await db.batch([
      { sql: `INSERT INTO ${people} (name) VALUES (?)`, args: ["batched"] },
      `SELECT count(*) AS n FROM ${people} WHERE name = 'batched'`,
    ], "write");
    assert.equal(inserted.rowsAffected, 1);
    assert.deepEqual(counted.rows, [{ n: 1 }]);
    const insert = (name) => ({ sql: `INSERT INTO ${people} (name) VALUES (?)`, args: [name] });
    await refused(() => db.batch([insert("half"), insert("ada"), insert("rest")], "write"), hasCode("SQLITE_CONSTRAINT"));
    assert.deepEqual(await named("half"), []);
  },

  async blobs() {
    const body = new Uint8Array(100_000).map((_, i) => i * 31);
    for (const [name, value] of [["blob", body], ["blob empty", new Uint8Array()], ["blob text", "κόσμε 🌍"], ["blob null", null]]) {
      await db.run(`INSERT INTO ${people} (name, body) VALUES (?, ?)`, [name, value]);
    }
    const found = (await db.all(`SELECT body FROM ${people} WHERE name LIKE 'blob%' ORDER BY id`)).map((row) => row.body);
    assert.deepEqual(new Uint8Array(found[0]), body);
    assert.equal(found[1].length, 0);
    assert.deepEqual(found.slice(2), ["κόσμε 🌍", null]);
  },

  async integers_beyond_2_53() {
    const read = (await db.prepare(`SELECT age FROM ${people} WHERE name = 'ada'`)).safeIntegers();
    for (const value of [9007199254740993n, 9223372036854775807n, -9223372036854775808n]) {
      await db.run(`UPDATE ${people} SET age = ? WHERE name = 'ada'`, [value]);
      assert.deepEqual(await read.get(), { age: value });
    }
  },

  async errors() {
    await refused(() => db.run(`INSERT INTO ${people} (name) VALUES ('ada')`), hasCode("SQLITE_CONSTRAINT"));
    await refused(() => db.run(`INSERT INTO ${prefix}_things (owner) VALUES (4711)`), hasCode("SQLITE_CONSTRAINT"));
    await refused(() => db.run("SELEC 1"), hasCode("SQL_PARSE_ERROR"));
    await refused(() => db.run("SELECT * FROM no_such_table"), hasCode("SQL_PARSE_ERROR"));
  },

  // A stream of more rows than one answer may hold: on a connection of its own, since one that has
  // written over a reader stays at the writer, whose rows come together.
  async large_result() {
    const own = open(url);
    const series = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200000) SELECT i FROM n";
    let [rows, sum] = [0, 0];
    for await (const row of own.iterate(series)) {
      rows += 1;
      sum += row.i;
    }
    assert.deepEqual([rows, sum], [200000, 20000100000]);
    await own.close();
  },

  async reads_its_writes() {
    for (let i = 0; i < 20; i++) {
      await db.run(`INSERT INTO ${people} (name) VALUES (?)`, [`ryw${i}`]);
      assert.deepEqual(await named(`ryw${i}`), [`ryw${i}`]);
    }
  },

  async a_write_shows_on_the_other_node() {
    await open(otherUrl).run(`INSERT INTO ${people} (name) VALUES ('from the other')`);
    const deadline = Date.now() + 10_000;
    while ((await named("from the other")).length === 0) assert.ok(Date.now() < deadline, "it never showed");
  },

  async base_path() {
    const orders = open(`${url}/orders`);
    await orders.exec(`DROP TABLE IF EXISTS ${prefix}_orders; CREATE TABLE ${prefix}_orders (id INTEGER PRIMARY KEY)`);
    await orders.transactionAsync((tx) => tx.run(`INSERT INTO ${prefix}_orders VALUES (1)`))();
    assert.deepEqual(await orders.all(`SELECT id FROM ${prefix}_orders`), [{ id: 1 }]);
    await refused(() => db.run(`SELECT id FROM ${prefix}_orders`), hasCode("SQL_PARSE_ERROR"));
    await orders.close();
  },

  ...tokenTests({
    // This client passes on the message alone, without the status or the code.
    reason: /401|AUTH_REQUIRED|the token is wrong/,
    open,
    read: (by) => named("%", by),
    writes: [
      (by) => by.run(`INSERT INTO ${people} (name) VALUES ('sneaked')`),
      (by) => by.batch([`DELETE FROM ${people}`], "write"),
      (by) => by.exec(`CREATE TABLE ${prefix}_sneaked (a)`),
    ],
  }),

  async reconnect() {
    await db.exec("BEGIN IMMEDIATE");
    await db.run(`INSERT INTO ${people} (name) VALUES ('lost with the node')`);
    restartNode();
    await refused(() => db.run("SELECT 1"), () => true);
    // If that request reached the node, every statement fails up to and including ROLLBACK. If it found its connection
    // closed, the client has left the transaction by itself.
    await refused(() => db.exec("ROLLBACK"), ({ message }) => /ended with its session|no transaction is active|fetch failed/.test(message));
    await eventually(() => db.run(`INSERT INTO ${people} (name) VALUES ('after the restart')`));
    assert.deepEqual(await named("lost%"), []);
    assert.deepEqual(await named("after%"), ["after the restart"]);
  },
});
