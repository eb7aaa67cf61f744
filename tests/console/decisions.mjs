// What an operator decides on: the rows in a question must be the rows that the answer changes.

import assert from "node:assert/strict";
import { Pair, startSingle, startWriters, until } from "./nodes.mjs";

const rowOf = async (node, sql) => (await node.run(sql)).rows[0].map(({ value }) => value);
const confirmedAt = (node) => until("the writes are confirmed", async () => (await node.status()).writers.unconfirmed === 0);

/** The cells below a heading of the first comparison in `parent`, by column. */
function side(page, parent, title) {
  return page.until(`(() => {
    const [head, ...rows] = document.querySelector("${parent} .sides table").rows;
    const place = [...head.cells].findIndex((cell) => cell.innerText === "${title}");
    return place > 0 && Object.fromEntries(rows.map(({ cells }) => [cells[0].innerText, cells[place].innerText]));
  })()`);
}

async function ask(page, button) {
  await page.click(button);
  await page.until(`document.querySelector("#ask").open`);
}

export async function undone({ program, folder, keep, test }) {
  const pair = await Pair.start(program, folder);
  const [writer, reader] = keep([pair.writer, pair.reader]);
  await writer.run("CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INT, note TEXT)");
  await writer.run("CREATE TABLE bulk (id INTEGER PRIMARY KEY)");
  await writer.run("INSERT INTO accounts VALUES (1, 99, 'old')");
  await pair.restore(async () => {
    await writer.run("UPDATE accounts SET balance = 89");
    await writer.run("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3001) INSERT INTO bulk SELECT i FROM n");
    for (let id = 2; id < 14; id++) await writer.run(`INSERT INTO accounts VALUES (${id}, 0, '')`);
    for (const balance of [1, 2]) await writer.run(`UPDATE accounts SET balance = ${balance} WHERE id = 13`);
    await until("the reader has the writes", async () => (await rowOf(reader, "SELECT balance FROM accounts WHERE id = 13"))[0] === "2");
  });
  await writer.post("resolve", { keep: "backing" });
  await until("the reader holds the writes", async () => (await reader.status()).held === 16);
  const at = { node: reader, hash: "#/held", refusals: true };
  const account = () => rowOf(writer, "SELECT balance, note FROM accounts");

  await test("a replay overwrites no value that its question has not shown", at, async (page) => {
    await page.click("#held button[aria-expanded]");
    assert.equal((await side(page, "#held", "The row now")).balance, "99");
    await writer.run("UPDATE accounts SET balance = 100");
    await page.sees("#held .sides", "100");

    await ask(page, "#held button[aria-label^=Replay]");
    await writer.run("UPDATE accounts SET balance = balance + 500");
    await page.click("#ask-yes");
    await page.sees("#held-result", "has changed since the preview");
    assert.deepEqual(await account(), ["600", "old"]);

    await writer.run("UPDATE accounts SET note = 'new'");
    for (const value of ["600", "new"]) await page.sees("#held .sides", value);
    await ask(page, "#held button[aria-label^=Replay]");
    assert.deepEqual(await side(page, "#ask", "After the replay"), { id: "1", balance: "89", note: '"new"' });
    await page.click("#ask-yes");
    await page.sees("#held-result", "was replayed");
    assert.deepEqual(await account(), ["89", "new"]);
  });
  await test("a discard names all of its changes, and a group is discarded at once", at, async (page) => {
    await ask(page, "#held button[aria-label^='Discard write']");
    await page.sees("#ask", "Its 3,001 changes");
    await page.sees("#ask", "2,989 more changes");
    await page.click("#ask-no");

    await ask(page, "#held button[aria-label^='Discard the group']");
    await page.sees("#ask-title", "Discard 3 writes");
    await page.doubleClick("#ask-yes");
    await page.sees("#held-result", "3 writes were discarded");
    assert.ok(await page.get("scrollY > 300") && await page.isOnScreen("#held-result"), "the result is where the operator looks");
    assert.ok(!(await page.isVisible("#ask")), "the second click hit nothing");
    assert.equal((await reader.status()).held, 12);
  });
}

const LONG = "The same beginning. ".repeat(300);

export async function merged({ program, folder, keep, test }) {
  const queue = keep(await startSingle(program, folder));
  const [east, west] = keep(await startWriters(program, folder, queue, ["east", "west"], `{ columns = { "items.stock" = "sum" } }`));
  await east.run("CREATE TABLE items (id INT NOT NULL PRIMARY KEY, code TEXT UNIQUE, price REAL, stock INT)");
  await east.run("CREATE TABLE pages (id INT NOT NULL PRIMARY KEY, body TEXT, owner BLOB, weight)");
  await east.run("INSERT INTO items VALUES (1, 'a', 1, 10)");
  await east.run("INSERT INTO pages VALUES (1, '', x'', 0)");
  await until("west has the rows", () => rowOf(west, "SELECT id FROM pages"));
  await queue.stop();
  await west.run("UPDATE items SET code = 'b', stock = stock - 1");
  await west.run("UPDATE pages SET body = ? || 'west' || ?, owner = x'0123456789abcdef0123456789abcd01', weight = 35.0", LONG, LONG);
  await west.stop("SIGKILL");
  await queue.start();
  await east.run("UPDATE items SET price = 99, stock = stock - 4");
  await east.run("INSERT INTO items VALUES (2, 'b', 0, 0)");
  await east.run("UPDATE pages SET body = ? || 'EAST' || ?, owner = x'0123456789abcdef0123456789abcd02', weight = 35", LONG, LONG);
  await confirmedAt(east);
  await west.start();
  await until("west's write is held", async () => (await east.status()).held === 1 && (await east.conflicts()).length === 3);
  await east.run("DELETE FROM items WHERE id = 2");
  await confirmedAt(east);
  const at = { node: east, hash: "#/held", refusals: true };

  await test("the versions of a conflict are told apart, and opened whole", at, async (page) => {
    await page.sees("#conflicts", "35.0");
    assert.deepEqual((await page.texts("#conflicts mark")).sort(), ["01", "02", "35", "35.0", "EAST", "west"]);
    await page.click("#conflicts .open");
    await page.sees("#value-note", "12,004 bytes");
    assert.equal(await page.get(`document.querySelector("#value-text").textContent`), `${LONG}${await page.text("#value mark")}${LONG}`);
    assert.ok(await page.isOnScreen("#value mark"));
    await page.inspect("whole-value");
  });
  await test("a replay shows the row that the merge rules give, and is refused if that overwrites more", at, async (page) => {
    await ask(page, "#held button[aria-label^=Replay]");
    assert.deepEqual(await side(page, "#ask", "After the replay"), { id: "1", code: '"b"', price: "99.0", stock: "5" });
    await page.inspect("replay");
    await east.run("UPDATE items SET code = 'c'");
    await page.click("#ask-yes");
    await page.sees("#held-result", "has changed since the preview");
    assert.deepEqual(await rowOf(east, "SELECT code, stock FROM items"), ["c", "6"]);

    await ask(page, "#held button[aria-label^=Replay]");
    await east.run("UPDATE items SET stock = stock + 100");
    await page.click("#ask-yes");
    await page.sees("#held-result", "was replayed");
    assert.deepEqual(await rowOf(east, "SELECT code, price, stock FROM items"), ["b", 99, "105"]);
  });
}
