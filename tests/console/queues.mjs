// The console of nodes that a queue joins: the presets writers and relay.

import assert from "node:assert/strict";
import { EVIL } from "./harness.mjs";
import { startFollowerOfWriter, startRelay, startSingle, startWriters, until } from "./nodes.mjs";

const value = async (node, sql) => (await node.run(sql)).rows[0][0].value;

async function writeApart(queue, values) {
  await queue.stop();
  for (const [node, note] of values) await node.run("UPDATE t SET note = ?", note);
  await queue.start();
}

async function ofConflicts(test, queue, [east, west, north], follower) {
  await east.run("CREATE TABLE t (id INT NOT NULL PRIMARY KEY, note)");
  await east.run("INSERT INTO t VALUES (1, 'first')");
  await until("west has the row", () => value(west, "SELECT note FROM t"));
  await writeApart(queue, [[east, "older"], [west, "newer"]]);
  await test("a writer's follower shows the conflict, and leaves it to the writer", { node: follower }, async (page) => {
    await page.sees("#verdict-title", "different values");
    await page.click("#findings a");
    await page.sees("#conflicts", "older");
    await page.sees("#held-elsewhere", "only a writer can decide");
    assert.ok(!(await page.isVisible("#conflicts button")));
  });
  await test("a conflict that ends behind the question is not resolved", { node: east, hash: "#/held", refusals: true }, async (page) => {
    await page.click("#conflicts button[aria-label$='from east']");
    await east.run("UPDATE t SET note = 'settled'");
    await until("the conflict has ended", async () => (await east.conflicts()).length === 0);
    await page.click("#ask-yes");
    await page.sees("#conflicts-result", "Nothing was changed, because the conflict was resolved");
    assert.equal(await value(east, "SELECT note FROM t"), "settled");
  });
  await until("west has the value", async () => (await value(west, "SELECT note FROM t")) === "settled");
  await writeApart(queue, [[east, "older"], [west, "newer"]]);
  await test("a conflict whose versions change behind the question is not resolved", { node: east, hash: "#/held" }, async (page) => {
    await page.click("#conflicts button[aria-label$='from east']");
    await writeApart(queue, [[east, EVIL], [west, "newest"]]);
    await until("east lists west's value", async () => (await east.conflicts())[0].versions[0].value === "newest");
    await page.click("#ask-yes");
    await page.sees("#conflicts-result", "Nothing was changed, because the versions");
    assert.equal(await value(east, "SELECT note FROM t"), "newest");
  });
  await test("three writers are drawn as three, and a conflict is resolved by clicking", { node: east }, async (page) => {
    await page.draws("east:good", "queue:good", "west:good", "north:good");
    await page.sees("#verdict-title", "different values");
    await north.stop("SIGKILL");
    await page.draws("east:good", "queue:good", "west:good", "north:dead");
    await page.tour("writers");
    await page.go("overview");
    await page.click("#findings a[href^='#/held']");
    for (const version of [EVIL, "newest"]) await page.sees("#conflicts", version);
    await page.confirm("#conflicts button[aria-label$='from east']");
    await page.sees("#conflicts-hint", "No value has several versions");
    await until("west has the chosen value", async () => (await value(west, "SELECT note FROM t")) === EVIL);
  });
}

/** West loses a sign-up and its 25 updates, and then an update of a row that east has changed too. */
async function holdWrites(queue, east, west) {
  await east.run("CREATE TABLE users (id INT NOT NULL PRIMARY KEY, mail TEXT UNIQUE, name TEXT, visits INT)");
  await east.run("INSERT INTO users VALUES (1, 'kim@example.com', 'Kim', 0)");
  await until("west has the row", () => value(west, "SELECT id FROM users"));
  await queue.stop();
  await west.run("INSERT INTO users VALUES (3, 'sam@example.com', ?, 0)", EVIL);
  for (let i = 0; i < 25; i++) await west.run("UPDATE users SET visits = visits + 1 WHERE id = 3");
  await west.run("UPDATE users SET mail = 'k@example.com', name = 'Kim West' WHERE id = 1");
  await west.stop("SIGKILL");
  await queue.start();
  await east.run("INSERT INTO users VALUES (2, 'sam@example.com', 'Sam East', 0), (4, 'k@example.com', 'Kay', 0)");
  await east.run("UPDATE users SET name = 'Kim East' WHERE id = 1");
  await until("east's writes are confirmed", async () => (await east.status()).writers.unconfirmed === 0);
  await west.start();
  await until("west's writes are held", async () => (await east.status()).held === 27);
}

async function ofHeldWrites(test, queue, [east, west]) {
  await holdWrites(queue, east, west);
  await test("held writes show both sides, and are tried and replayed in bulk", { node: east, hash: "#/held" }, async (page) => {
    const entries = (n) => page.until(`document.querySelectorAll("#held .entry-title").length === ${n}`);
    const marked = async (entry) => {
      await page.click(`${entry} button[aria-expanded]`);
      return page.until(`[...new Set([...document.querySelectorAll("${entry} .differs")].map((it) => JSON.parse(it.innerText)))].sort().join()`);
    };
    await page.sees("#held", "Lost a conflict with another writer: UNIQUE");
    await page.sees("#held-summary", "27 writes are held, in 2 groups");
    await entries(2);
    assert.equal(await marked("#held > li:first-child"), "sam@example.com");
    for (const name of ["Sam East", EVIL]) await page.sees("#held .sides", name);
    assert.equal(await marked("#held > li:last-child"), "Kim East,Kim West,k@example.com");
    await page.inspect("sides");
    for (const shown of [22, 27]) {
      await page.click("#held > li > .more");
      await entries(shown);
    }

    await east.run("DELETE FROM users WHERE id IN (1, 2, 4)");
    await until("east's writes are confirmed", async () => (await east.status()).writers.unconfirmed === 0);
    await page.click("#dry-run");
    await page.sees("#held-result", "Dry run: 26 writes would be replayed, and 1 needs your decision");
    assert.equal((await east.status()).held, 27);
    await page.confirm("#replay-all");
    await page.sees("#held-result", "26 writes were replayed, and 1 needs your decision");
    await entries(1);
    assert.equal(await value(east, "SELECT visits FROM users WHERE id = 3"), "25");
    await page.click("#held button[aria-label^=Replay]");
    await page.sees("#ask", "deleted");
    await page.click("#ask-yes");
    await page.sees("#held-result", "Warning: ");
    assert.equal(await value(east, "SELECT name FROM users WHERE id = 1"), "Kim West");
  });
}

export async function writers({ program, folder, keep, test }) {
  const queue = keep(await startSingle(program, folder));
  const nodes = keep(await startWriters(program, folder, queue, ["east", "west", "north"]));
  const follower = keep(await startFollowerOfWriter(program, folder, queue, nodes[1]));
  await ofConflicts(test, queue, nodes, follower);
  await ofHeldWrites(test, queue, nodes);
}

export async function relay({ program, folder, keep, test }) {
  const queue = keep(await startSingle(program, folder));
  const [origin, paris, tokyo] = keep(await startRelay(program, folder, queue));
  await origin.run("CREATE TABLE t (v)");
  await test("a leader draws its queue with the destinations behind it, and a dead one", { node: origin }, async (page) => {
    await page.draws("origin:good", "queue:good", "paris:good", "tokyo:good");
    await tokyo.stop("SIGKILL");
    await page.tour("relay");
    await page.go("overview");
    await page.draws("origin:good", "queue:good", "paris:good", "tokyo:dead");
    await page.sees("#findings", "tokyo");
    await page.inspect("relay-dead");
  });
  await test("a destination draws its way from the leader, and a queue that fails", { node: paris }, async (page) => {
    await page.draws("origin:good", "queue:good", "paris:good");
    await queue.stop("SIGKILL");
    await page.until(`document.querySelector("#picture [data-level=bad] > .queue")`);
    await page.inspect("relay-without-queue");
    assert.notEqual(await page.text("#verdict-title"), "All is well");
  });
}
