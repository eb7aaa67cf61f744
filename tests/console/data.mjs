// The view Data: tables, rows, the SQL box and slow statements.

import assert from "node:assert/strict";
import { EVIL, EVIL_TABLE } from "./harness.mjs";
import { startSingle } from "./nodes.mjs";

const numbers = (count) => `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${count})`;
const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

async function fill(node) {
  await node.run("CREATE TABLE people (id INTEGER PRIMARY KEY, name TEXT NOT NULL DEFAULT 'nobody', team, photo BLOB)");
  await node.run("CREATE UNIQUE INDEX by_name ON people (name, team)");
  await node.run(`${numbers(120)} INSERT INTO people SELECT i, 'person ' || i, i % 3, randomblob(40) FROM n`);
  await node.run("INSERT INTO people VALUES (9007199254740993, ?, NULL, NULL)", `Émile O'Brien (${EVIL})`);
  await node.run("UPDATE people SET photo = unhex('0123456789abcdef0123456789abcd0' || id) WHERE id IN (7, 8)");
  await node.run("UPDATE people SET photo = x'' WHERE id = 9");
  await node.run("CREATE VIEW teams AS SELECT DISTINCT team FROM people");
  await node.run(`CREATE TABLE ${quoted(EVIL_TABLE)} (${quoted(EVIL_TABLE)})`);
  await node.run(`INSERT INTO ${quoted(EVIL_TABLE)} VALUES ('kept'), ('other')`);
}

const ids = (page) => page.texts("#rows tbody td:first-child");

async function filter(page, column, comparison, value) {
  await page.choose("#filter-column", column);
  await page.choose("#filter-test", comparison);
  await page.choose("#filter-value", value);
  await page.click("#filter");
  await page.until(`document.querySelector("#rows-page").innerText !== "Reading…"`);
}

async function ofTables(test, node) {
  await test("a table is opened, sorted and paged by keyboard", { node }, async (page) => {
    const activate = async (selector) => {
      await page.tabTo(selector);
      await page.press("Enter");
    };
    await activate("#views [data-view=data]");
    await page.sees("#tables", "view");
    await activate("#tables a[href$='table=people']");
    await page.sees("#table-facts", "121 rows, ");
    await page.sees("#columns", "'nobody'");
    await page.until(`/by_name\\s+name, team\\s+unique\\s+\\d+ KiB/.test(document.querySelector("#indexes").innerText)`);
    await activate("#rows th:nth-child(3) button");
    await page.sees("#rows th[aria-sort=ascending]", "team");
    await page.press("Enter");
    await page.sees("#rows th[aria-sort=descending]", "team");
    await page.inspect("rows");
    const seen = await ids(page);
    for (const rows of ["Rows 51 to 100", "Rows 101 to 121"]) {
      await activate("#rows-next");
      await page.sees("#rows-page", rows);
      seen.push(...(await ids(page)));
    }
    const { rows } = await node.run("SELECT id FROM people ORDER BY team DESC, id");
    assert.deepEqual(seen, rows.map(([id]) => id.value));
  });
  await test("a filter takes any text, and a table any name", { node, hash: "#/data?table=people", refusals: true }, async (page) => {
    await page.sees("#rows-page", "Rows 1 to 50");
    for (const [column, comparison, value, expected] of [
      ["", "contains", "émile o'brien (<IMG", ["9007199254740993"]],
      ["id", "=", "9007199254740993", ["9007199254740993"]],
      ["team", "is NULL", "", ["9007199254740993"]],
      ["id", "<", ".3e1", ["1", "2"]],
      ["name", "=", "' OR 1 --", []],
      ["photo", "=", "01234567-89AB-cdef-0123-456789abcd07", ["7"]],
      ["photo", "=", "x'0123456789abcdef0123456789abcd08'", ["8"]],
      ["photo", "=", "x''", ["9"]],
      ["", "contains", "9abcdef012345", ["7", "8"]],
    ]) {
      await filter(page, column, comparison, value);
      assert.deepEqual(await ids(page), expected, value);
    }
    await page.sees("#rows", "x'0123456789abcdef0123456789abcd08'");
    await filter(page, "", "≠", "1");
    assert.deepEqual((await ids(page)).slice(0, 3), ["2", "3", "5"]);
    await filter(page, "photo", "is NULL", "");
    await node.run("ALTER TABLE people RENAME COLUMN photo TO picture");
    await page.sees("#rows-error", "No such column");
    await page.sees("#columns", "picture");
    await page.go("data");
    await page.click("#tables tr:first-child a");
    await page.sees("#table-title", EVIL_TABLE);
    await page.sees("#rows-page", "Rows 1 to 2");
    await filter(page, EVIL_TABLE, "≠", "other");
    assert.deepEqual(await ids(page), ["kept"]);
  });
}

async function ofChanges(test, node) {
  await test("rows follow the database, and keep their filter, order and page after Back and a reload", { node, hash: "#/data?table=people" }, async (page) => {
    await page.sees("#rows-page", "Rows 1 to 50");
    await filter(page, "name", "contains", "PERSON");
    await page.click("#rows th button");
    await page.sees("#rows th[aria-sort=ascending]", "id");
    await page.click("#rows th button");
    await page.click("#rows-next");
    await page.sees("#rows-page", "Rows 51 to 100");
    await node.run("UPDATE people SET name = 'person, renamed' WHERE id = 70");
    await page.sees("#rows tbody tr", "renamed");
    await page.go("nodes");
    for (const comeBack of [() => page.get("history.back()"), () => page.reload()]) {
      await comeBack();
      await page.sees("#rows tbody tr", "renamed");
      assert.deepEqual(await page.get(`[...document.querySelector("#filter-form").elements].slice(0, 3).map((field) => field.value)`), ["name", "contains", "PERSON"]);
    }
    await page.click("#rows-previous");
    await page.sees("#rows tbody tr", "person 120");
  });
  await test("long values are opened whole, and a result says when it is old", { node, hash: "#/data/sql" }, async (page) => {
    await page.fill("#sql", "SELECT printf('%.5000c', 'é') || id, unhex(printf('%.10000c', 'a') || '0' || id) FROM people WHERE id < 3");
    await page.click("#run");
    for (const [column, whole] of [[1, `${"é".repeat(5000)}2`], [2, `${"a".repeat(10_000)}02`]]) {
      await page.click(`#query-result tr:nth-child(2) td:nth-child(${column}) .open`);
      await page.until(`document.querySelector("#value-text").textContent === "${whole}"`);
      await page.click("#value-close");
    }
    assert.ok(!(await page.isVisible("#query-old")));
    await node.run("UPDATE people SET team = 5 WHERE id = 1");
    await page.sees("#query-old", "The database has changed");
  });
}

async function ofSql(test, node) {
  await test("the SQL box reads, explains, refuses writes, and remembers", { node, hash: "#/data/sql", refusals: true }, async (page) => {
    await page.fill("#sql", "SELECT id, name, picture, 7.0 AS real FROM people WHERE id > 119");
    await page.click("#run");
    await page.sees("#query-said", "2 rows at version");
    for (const text of [EVIL, "9007199254740993", "40 bytes", "7.0"]) await page.sees("#query-result", text);
    await page.click("#explain");
    await page.sees("#plan", "SEARCH people USING INTEGER PRIMARY KEY");
    await page.fill("#sql", "DELETE FROM people");
    await page.click("#run");
    await page.sees("#query-error", "SQLITE_READONLY");
    await page.choose("#limit", "50");
    await page.fill("#sql", "SELECT * FROM people");
    await page.press("Enter", 2);
    await page.sees("#query-said", "There are more");
    assert.equal((await page.texts("#query-result tbody tr")).length, 50);
    await page.inspect("sql");
    await page.open(`${node.admin}/?again#/data/sql`);
    await page.click("#history li:last-child button");
    assert.match(await page.get(`document.querySelector("#sql").value`), /WHERE id > 119$/);
  });
  await node.run(`${numbers(200_000)} SELECT count(*) FROM n WHERE i <> 'a secret' AND i IS DISTINCT FROM "a secret"`);
  await test("slow statements are the clients', without their values", { node, hash: "#/data/sql" }, async (page) => {
    await page.fill("#sql", `${numbers(200_000)} SELECT i AS own FROM n ORDER BY -i`);
    await page.click("#run");
    await page.sees("#query-said", "There are more");
    await page.go("data/statements");
    await page.sees("#statements", "FROM n WHERE i <> ? AND i IS DISTINCT FROM ?");
    assert.doesNotMatch(await page.text("#statements"), /own|failed|secret/);
    await page.inspect("statements");
  });
}

export async function data({ program, folder, keep, test }) {
  const node = keep(await startSingle(program, folder));
  await fill(node);
  await ofTables(test, node);
  await ofChanges(test, node);
  await ofSql(test, node);
}
