// The console of nodes that are in no cluster: a writer with a reader, a mirror, a chain, and a node that requires tokens.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { EVIL, LAPTOP } from "./harness.mjs";
import { overprinted } from "./looks.mjs";
import { Pair, startChain, startGuarded, startMirror, traffic, until } from "./nodes.mjs";

async function atWork(test, { writer, reader }) {
  await test("a writer draws its reader, and shows the rates and latency of reads and writes", { node: writer }, async (page) => {
    await page.sees("#verdict-title", "All is well");
    await page.draws("writer:good", "backing database:good", "reader:good");
    await page.until(`document.querySelectorAll("#charts .line-0[d*=L]").length === 4`);
    await page.until(`[...document.querySelectorAll(".readout")].filter((it) => /median [\\d.]+ (µs|ms|s)/.test(it.innerText)).length === 2`);
    await page.sees("#charts", "Reads at this node only");
    await page.go("nodes");
    await page.until(`document.querySelector("#nodes a")?.href.startsWith("${reader.admin}/")`);
    await page.go("data");
    await page.click("#verify");
    await page.sees("#verified", "Every stored row of main matches");
    await page.sees("#check-notes", "The last successful check read all stored rows");
  });
  await test("a reader compares its tables, and does not call replication a repair", { node: reader }, async (page) => {
    await page.draws(`${new URL(writer.url).host}:good`, "backing database:good", "reader:good");
    await page.go("data");
    await page.sees("#tables", "✓ equal");
    await page.go("nodes");
    await page.until(`document.querySelector("#nodes td").innerText === "writer"`);
    await page.sees("#repairs-hint", "has needed no repair");
    await page.tour("readers");
  });
}

async function withDeaths(test, { writer, reader }) {
  await test("a reader that dies and comes back is seen", { node: writer }, async (page) => {
    await page.sees("#verdict-title", "All is well");
    await reader.stop("SIGKILL");
    await page.sees("#verdict-title", "The reader reader is unreachable");
    await page.draws("writer:good", "backing database:good", "reader:dead");
    await reader.start();
    await page.sees("#verdict-title", "All is well");
    await page.sees("#events", "Lost contact with reader");
  });
  await Promise.all([
    test("a reader says that its writer does not answer", { node: reader }, async (page) => {
      await page.sees("#verdict-title", "is unreachable");
      await page.draws(`${new URL(writer.url).host}:dead`, "backing database:good", "reader:good");
    }),
    test("the page of a node that does not answer says so, and is greyed", { node: writer, refusals: true }, async (page) => {
      await page.sees("#verdict-title", "All is well");
      await writer.stop("SIGKILL");
      await page.sees("#fresh", "no answer");
      await page.until(`document.querySelector("#main").dataset.old === "true"`);
      // Its reader would count as silent by now, if the page went by its own clock.
      await page.until(`/ (1[2-9]|2\\d) s ago/.test(document.querySelector("#away").innerText)`);
      await page.draws("writer:good", "backing database:good", "reader:good");
      await writer.start();
      await page.until(`document.querySelector("#away").hidden && document.querySelector("#main").dataset.old === "false"`);
      await page.sees("#events", "It stopped or crashed after");
      await page.until(`document.querySelector("#charts .line-0").getAttribute("d").split("M").length > 2`);
      assert.doesNotMatch(await page.text("#events"), /paused/);
    }),
  ]);
}

async function afterRestore(test, pair) {
  const { writer, reader } = pair;
  const hasLostRow = async (node) => (await node.run("SELECT 1 FROM people WHERE name LIKE 'lost%'")).rows.length;
  await pair.restore(async () => {
    await writer.run("INSERT INTO people (name) VALUES (?)", `lost ${EVIL}`);
    await until("the reader has the row", () => hasLostRow(reader));
  });
  await test("a restored backing database is shown with the command that decides", { node: writer }, async (page) => {
    await page.sees("#verdict-title", "restored");
    await page.sees("#findings", "syncline resolve");
    await page.sees("#events", "restored");
    await page.inspect("restored");
  });
  await writer.post("resolve", { keep: "backing" });
  await until("the reader holds the write", async () => (await reader.status()).held > 0);
  await test("a writer names the reader that holds a write", { node: writer }, (page) => page.sees("#findings", "1 undone write is held at reader"));
  await test("a finding leads to the held write, which is replayed by keyboard", { node: reader }, async (page) => {
    await page.sees("#events", "Undid commits");
    assert.doesNotMatch(await page.text("#findings"), /syncline held/);
    for (const control of ["#findings a[href^='#/held']", "#held button[aria-expanded]", "#dry-run"]) {
      await page.tabTo(control);
      await page.press("Enter");
    }
    await page.sees("#held .sides", `lost ${EVIL}`);
    await page.sees("#held-result", "Dry run: 1 write would be replayed");
    await page.inspect("undone");
    for (const answer of ["#ask-no", "#ask-yes"]) {
      assert.ok(!(await hasLostRow(writer)), "neither a dry run nor Cancel replays");
      await page.tabTo("#held button[aria-label^=Replay]");
      await page.press("Enter");
      await page.tabTo(answer);
      await page.press("Enter");
    }
    await page.sees("#held-result", "was replayed as version");
    await page.sees("#held-summary", "Nothing is held");
    assert.ok(await hasLostRow(writer));
  });
}

export async function readers({ program, folder, keep, test }) {
  const pair = await Pair.start(program, folder);
  const [writer] = keep([pair.writer, pair.reader]);
  await writer.run("CREATE TABLE visits (id INTEGER PRIMARY KEY, place TEXT)");
  await writer.run("CREATE TABLE people (id INTEGER PRIMARY KEY, name TEXT NOT NULL)");
  const stopTraffic = traffic(writer);
  await atWork(test, pair).finally(stopTraffic);
  await withDeaths(test, pair);
  await afterRestore(test, pair);
}

/** An application with a collation of its own. */
const APPLICATION = `import sqlite3, sys
db = sqlite3.connect(sys.argv[1])
db.create_collation("own", lambda a, b: (a > b) - (a < b))
db.executescript(sys.argv[2])
db.close()`;

export async function mirror({ program, folder, keep, test }) {
  const source = join(folder, "app.db");
  const write = (sql) => execFileSync("python3", ["-c", APPLICATION, source, sql]);
  write(`PRAGMA journal_mode = WAL; CREATE TABLE t (v); INSERT INTO t VALUES (1), (2), (3); CREATE INDEX "${EVIL}" ON t (v COLLATE own)`);
  const [node, follower] = keep(await startMirror(program, folder, source));
  await test("a mirror draws the application's file, and names what its copies lack", { node }, async (page) => {
    await page.draws("app.db:good", "mirror:good", "follower:good");
    await page.sees("#verdict-title", "Not everything is mirrored exactly");
    await until("the page shows the application's writes", async () => {
      write("INSERT INTO t VALUES (4)");
      return /^[1-9]/.test(await page.text("#charts .chart:nth-child(3) .readout"));
    });
    await page.click("#findings a");
    await page.sees("#inexact", EVIL);
    await page.tour("mirror");
  });
  await node.stop();
  await test("a follower draws its dead leader", { node: follower }, (page) => page.draws("mirror:dead", "follower:warn"));
  write("DELETE FROM t");
  await node.start();
  await test("a mirror of an emptied file names the decision", { node }, async (page) => {
    await page.sees("#findings", "--keep source");
    await page.inspect("mirror-emptied");
  });
}

export async function chain({ program, folder, keep, test }) {
  const nodes = keep(await startChain(program, folder, ["a", "b", "c", "d"]));
  const path = `[...document.querySelectorAll("#picture li:only-child > .box .box-name")].map((name) => name.innerText).join()`;
  await Promise.all([nodes[0], nodes[2]].map((node) => test(`a chain of followers is drawn as one at ${node.name}`, { node }, async (page) => {
    await page.until(`${path} === "a,b,c,d"`);
    await page.inspect(`chain-${node.name}`);
  })));
  await test("time labels have room in a chart of any width and span", { node: nodes[0] }, async (page) => {
    for (const width of [200, 250, 290, 330]) {
      for (const minutes of [1, 2, 5, 10]) {
        await page.get(`import("/console/chart.js").then(({ Chart, spanOf }) => {
          const chart = new Chart({ title: "", series: [{ name: "", take: () => 1 }], format: String });
          chart.figure.style.width = "${width}px";
          document.body.append(chart.figure);
          chart.draw([], 0, spanOf([{ at: -${minutes} * 60000 }], 0));
        })`);
      }
    }
    assert.deepEqual(await page.get(`(${overprinted})()`), []);
  });
}

export async function tokens({ program, folder, keep, test }) {
  const node = keep(await startGuarded(program, folder, { admin: "*:admin", reader: "main:read", feed: "main:replicate" }));
  await node.run("CREATE TABLE people (name)");
  await node.run("INSERT INTO people VALUES ('Ada')");
  const headers = { "content-type": "application/json", authorization: `Bearer ${node.token}` };
  await fetch(`${node.url}/v1/locks/nightly%2Freport`, { method: "POST", headers, body: JSON.stringify({ owner: EVIL, ttl: "10m" }) });
  const at = { node, refusals: true };

  await test("a token that may read sees one database, and no button that changes anything", at, async (page) => {
    await page.signIn(node.tokens.reader);
    await page.sees("#verdict-title", "All is well");
    page.complaints.length = 0;
    assert.deepEqual(await page.texts("#database option"), ["main"]);
    for (const [view, selector, text, hidden] of [
      ["nodes", "#nodes-notes", "*:read", "#nodes a"],
      ["databases", "#list", "main", "#create"],
      ["data", "#tables", "KiB", "#verify"],
      ["data/locks", "#locks", EVIL, "#locks button"],
      ["held", "#unavailable", "scope admin", "#held-title"],
      ["backups", "#backup-notes", "scope admin", "#backup-verify"],
    ]) {
      await page.go(view);
      await page.sees(selector, text);
      assert.ok(!(await page.isVisible(hidden)), hidden);
      assert.doesNotMatch(await page.get("document.body.innerText"), /secret/);
    }
    assert.deepEqual(page.complaints, [], "the page asks for nothing that the token may not have");
  });
  await test("a link to a database that the token may not see is not good news", { ...at, hash: "#/overview?database=secret" }, async (page) => {
    await page.signIn(node.tokens.reader);
    await page.sees("#verdict-title", "Your token has no access to secret");
    await page.inspect("forbidden");
  });
  await test("a token that may not read sees no rows", { ...at, hash: "#/data?database=main&table=people" }, async (page) => {
    await page.signIn(node.tokens.feed);
    await page.sees("#unavailable", "scope read");
    assert.ok(!page.requests.some((url) => url.endsWith("/query")));
  });
  await test("an operator's token stays in the tab, ends a lock, and is forgotten", at, async (page) => {
    await page.until(`document.querySelector("#login").open`);
    assert.ok(!(await page.isVisible("#main")));
    for (const wrong of ["wrong", `“${node.tokens.admin}”`]) {
      await page.signIn(wrong);
      await page.sees("#login-error", "The token is wrong");
    }
    await page.signIn(node.tokens.admin);
    await page.sees("#caller", "Signed in as admin");
    await page.go("data/locks");
    assert.deepEqual(await page.get("[sessionStorage.length, localStorage.length]"), [1, 0]);
    await page.confirm("#locks button");
    await page.sees("#locks-none", "No lock is held");
    await page.choose("#database", "secret");
    await page.sees("#locks-title", "in secret");
    await page.click("#forget");
    await page.until(`document.querySelector("#login")?.open && sessionStorage.length === 0`);
  });
  await test("the theme is switched by a button, and kept", at, async (page) => {
    await page.signIn(node.tokens.reader);
    await page.sees("#verdict-title", "All is well");
    await page.look({ ...LAPTOP, dark: true });
    const paper = () => page.get("getComputedStyle(document.body).backgroundColor");
    const dark = await paper();
    await page.click("#theme");
    const light = await paper();
    assert.notEqual(light, dark);
    await page.open(`${node.admin}/?again`);
    assert.equal(await paper(), light);
  });
}
