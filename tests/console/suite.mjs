// The console in a browser, against a writer and a reader at work:
//
//   node tests/console/suite.mjs SYNCLINE CHROMIUM FOLDER
//
// Prints "ok" or "FAIL" for each test, and leaves pictures in FOLDER.

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { Chromium } from "./chromium.mjs";
import { contrast, names, overflow } from "./looks.mjs";
import { Pair, startCluster, startMirror, startSingle, startWriters, door, traffic, until } from "./nodes.mjs";

const [program, chromium, folder] = process.argv.slice(2);
const NARROW = { width: 360, height: 740 };
const WIDE = { width: 1280, height: 900 };
/** What fires if it is ever taken for markup. */
const EVIL = "<img src=x onerror=window.fired=1>";
const TABLE = "<img src=x onerror=window.fired=2>";

mkdirSync(folder, { recursive: true });
let failed = 0;

function check(holds, what) {
  if (!holds) throw new Error(what);
}

const digits = (text) => Number(text.replace(/\D/g, ""));
/** Puts an element's text into an expression for the page. */
const shows = (selector, part) => `document.querySelector(${JSON.stringify(selector)})?.innerText.includes(${JSON.stringify(part)})`;

/** Opens a page, tries something in it, and looks at what it complained of and asked for. */
async function test(name, { browser, url, size = WIDE, dark = false, silent = true }, run) {
  const page = await browser.page();
  const began = Date.now();
  const took = () => `(${((Date.now() - began) / 1000).toFixed(1)} s)`;
  try {
    await page.look({ ...size, dark });
    await page.open(url + "/");
    await run(page);
    check((await page.get("window.fired")) === undefined && page.dialogs.length === 0, "a text became markup");
    check((await page.get(`document.querySelectorAll("main img").length`)) === 0, "an image in the page");
    const elsewhere = page.requests.filter((asked) => !asked.startsWith(url + "/") && !asked.startsWith("data:"));
    check(elsewhere.length === 0, `asked for ${elsewhere}`);
    if (silent) check(page.complaints.length === 0, `it complained: ${page.complaints.join("\n")}`);
    console.log(`ok ${name} ${took()}`);
  } catch (error) {
    failed += 1;
    await page.shoot(join(folder, `FAILED-${failed}.png`)).catch(() => {});
    console.log(`FAIL ${name} ${took()}: ${error.message}`);
  }
  await page.close();
}

/** A picture of the whole page. */
async function picture(page, name, { width }, dark) {
  const height = await page.get("document.documentElement.scrollHeight");
  await page.look({ width, height, dark });
  await new Promise((drawn) => setTimeout(drawn, 300));
  await page.shoot(join(folder, `${name}.png`));
}

/** Everything that a look can tell, at this size. */
async function wellMade(page) {
  const wide = await page.get(`(${overflow})()`);
  check(wide.length === 0, `wider than the page: ${wide}`);
  const pale = await page.get(`(${contrast})()`);
  check(pale.length === 0, `too little contrast: ${pale.join(", ")}`);
  const unnamed = await page.get(`(${names})()`);
  check(unnamed.length === 0, `without a name: ${unnamed}`);
}

async function fill({ writer }) {
  await writer.run("CREATE TABLE visits(id INTEGER PRIMARY KEY, place TEXT)");
  await writer.run("CREATE TABLE people(id INTEGER PRIMARY KEY, name TEXT NOT NULL, photo BLOB)");
  await writer.run(`CREATE TABLE "${TABLE}"(a)`);
  for (const name of ["Ada", "Grace", EVIL]) await writer.run("INSERT INTO people(name, photo) VALUES (?, randomblob(40))", name);
}

async function ofTheWriter(browser, { writer, reader }) {
  const at = { browser, url: writer.admin };
  await test("the writer's page shows who follows, and moves on by itself", at, async (page) => {
    await page.until(shows("#verdict-title", "In step"));
    await page.until(shows("#readers", "✓ same"));
    check((await page.text("#readers")).includes("reader"), "the reader is named");
    const before = digits(await page.text("#version"));
    await page.until(`Number(document.querySelector("#version").innerText.replace(/\\D/g, "")) > ${before + 3}`);
    await page.until(shows("#fresh", "live"));
    check((await page.get(`document.querySelectorAll("#picture .box").length`)) === 2, "two nodes in the picture");
    await page.until(`document.querySelectorAll("#charts .line-0[d*=L]").length >= 3`);
    await page.until(`[...document.querySelectorAll(".readout")].at(-1).innerText.match(/half [\\d.]+ (µs|ms|s)/)`);
  });
  await test("a recount proves the rows, and the page says when", at, async (page) => {
    await page.click("#verify");
    await page.until(shows("#verified", "Every stored row was read"));
    const counted = digits(await page.text("#verified"));
    check(Number((await writer.status()).verified) >= counted, "the node knows of this recount");
    // Until its next look at the status, the page may show a recount that the node made by itself.
    await until("the page shows the node's version", async () => digits(await page.text("#proved")) === Number((await writer.status()).verified));
    await page.until(shows("#proved-more", "recounted"));
    await page.until(shows("#events", "rows agree at version"));
  });
}

async function ofADeath(browser, { writer, reader }) {
  await test("a reader that dies and comes back is seen", { browser, url: writer.admin }, async (page) => {
    await page.until(shows("#verdict-title", "In step"));
    await reader.stop("SIGKILL");
    await page.until(shows("#verdict-title", "reader is unreachable"), 40_000);
    check((await page.get(`document.querySelector("#verdict").dataset.level`)) === "warn", "a warning");
    await reader.start();
    await page.until(shows("#verdict-title", "In step"));
  });
}

async function ofADeadWriter(browser, { writer, reader }) {
  await test("a reader says that its writer does not answer", { browser, url: reader.admin, silent: false }, async (page) => {
    await page.until(shows("#verdict-title", "In step"));
    await writer.stop("SIGKILL");
    await page.until(shows("#verdict-title", "The writer does not answer"));
    check((await page.get(`document.querySelector("#verdict").dataset.level`)) === "warn", "a warning");
    await writer.start();
    await page.until(shows("#verdict-title", "In step"));
  });
}

async function ofTheReader(browser, { reader }) {
  const at = { browser, url: reader.admin };
  await test("a reader's tables are compared with the writer's", at, async (page) => {
    await page.until(shows("#picture", "127.0.0.1"));
    await page.until(`[...document.querySelectorAll("#tables tr")].length === 3 && [...document.querySelectorAll("#tables tr")].every((row) => /✓ (equal|same digest)/.test(row.innerText))`);
    check((await page.text("#tables")).includes(TABLE), "the name of a table is text");
    await page.until(`document.querySelectorAll("#charts figure").length === 2`);
    check(/ (µs|ms|s)$/.test(await page.text("#lag")), "the lag is a time");
  });
  await test("the SQL box answers what reads", at, async (page) => {
    await page.fill("#sql", "SELECT id, name, photo FROM people ORDER BY id");
    await page.click("#run");
    await page.until(shows("#query-said", "3 rows, at version"));
    const text = await page.text("#query-result");
    check(text.includes(EVIL) && text.includes("Ada") && text.includes("40 bytes"), text);
    await page.get(`document.querySelector("#limit").value = "50"`);
    await page.fill("#sql", "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 60) SELECT i FROM n");
    await page.press("Enter", 2);
    await page.until(shows("#query-said", "there are more"));
    check((await page.get(`document.querySelectorAll("#query-result tbody tr").length`)) === 50, "as many as asked for");
  });
  await test("the SQL box refuses what writes", { ...at, silent: false }, async (page) => {
    await page.fill("#sql", "DELETE FROM people");
    await page.click("#run");
    await page.until(shows("#query-error", "SQLITE_READONLY"));
    check((await page.text("#query-error")).includes("syncline shell"), "with what to do");
    check(page.complaints.every((complaint) => complaint.includes("/query")), page.complaints.join());
    const { rows } = await reader.run("SELECT count(*) FROM people");
    check(rows[0][0].value === "3", "nothing was deleted");
  });
}

async function ofARestore(browser, pair) {
  const { writer, reader } = pair;
  await pair.restore(async () => {
    await writer.run("INSERT INTO people(name) VALUES (?)", `lost ${EVIL}`);
    await until("the reader has it", async () => (await reader.run("SELECT 1 FROM people WHERE name LIKE 'lost%'")).rows.length);
  });
  await test("a restore is named with what decides it", { browser, url: writer.admin }, async (page) => {
    await page.until(shows("#verdict-title", "restored"));
    check((await page.text("#verdict-do")).includes("syncline resolve"), "what to do");
    await page.until(shows("#picture", "restored"));
    await page.until(shows("#events", "restored"));
    await picture(page, "restored-1280-light", WIDE, false);
  });
  await writer.post("resolve", { keep: "backing" });
  await until("the reader holds it", async () => (await reader.status()).held > 0);
  await test("what is held is shown in words, and replayed by a click", { browser, url: reader.admin, size: NARROW, dark: true }, async (page) => {
    await page.click("#held button[aria-expanded]");
    await page.until(shows("#held", `lost ${EVIL}`));
    await page.until(shows("#events", "rewind"));
    await picture(page, "held-360-dark", NARROW, true);
    await page.look({ ...NARROW, dark: true });
    await page.click("#held button[aria-label^=Replay]");
    await page.until(shows("#ask", "Apply held"));
    await picture(page, "ask-360-dark", NARROW, true);
    await page.click("#ask-no");
    check((await reader.status()).held > 0, "no means no");
    await page.click("#held button[aria-label^=Replay]");
    await page.click("#ask-yes");
    await page.until(shows("#held-result", "was applied again"));
    await page.until(shows("#held", "Nothing is held"));
    await until("it is back", async () => (await writer.run("SELECT 1 FROM people WHERE name LIKE 'lost%'")).rows.length);
  });
}

async function ofAToken(browser, { reader }) {
  const guarded = await door(reader, "right");
  await test("a token is asked for, kept for the tab only, and sent", { browser, url: guarded.url, silent: false }, async (page) => {
    await page.until(`document.querySelector("#login").open`);
    check((await page.get("document.querySelector('#main').hidden")) === true, "nothing is shown before");
    await picture(page, "token-1280-light", WIDE, false);
    await page.fill("#token", "wrong");
    await page.press("Enter");
    await page.until(`document.querySelector("#login").open && document.querySelector("#token").value === ""`);
    await page.fill("#token", "right");
    await page.press("Enter");
    await page.until(shows("#verdict-title", "In step"));
    check(guarded.asked.at(-1) === "Bearer right", "it is sent");
    check((await page.get("sessionStorage.length")) === 1 && (await page.get("localStorage.length")) === 0, "for the tab only");
    await page.click("#forget");
    await page.until(`document.querySelector("#login")?.open`);
    check((await page.get("sessionStorage.length")) === 0, "it is forgotten");
  });
  guarded.close();
}

async function ofLooks(browser, { writer, reader }) {
  for (const node of [writer, reader]) for (const size of [WIDE, NARROW]) await Promise.all([false, true].map((dark) => {
    const name = `${node.name}-${size.width}-${dark ? "dark" : "light"}`;
    return test(`it looks right: ${name}`, { browser, url: node.admin, size, dark }, async (page) => {
      await page.until(shows("#verdict-title", "In step"));
      await page.until(`document.querySelector("#charts .line-0[d*=L]")`);
      if (node === reader) await page.until(`document.querySelector("#tables .tell.good")`);
      else check((await page.get(`document.querySelector("#readers-box").scrollWidth <= document.querySelector("#readers-box").clientWidth`)), "the readers fit");
      await page.fill("#sql", "SELECT * FROM people");
      await page.click("#run");
      await page.until(shows("#query-said", "rows"));
      await wellMade(page);
      await picture(page, name, size, dark);
    });
  }));
}

async function ofTheTheme(browser, { writer }) {
  await test("dark and light are turned by a button, and kept", { browser, url: writer.admin, dark: true }, async (page) => {
    const paper = () => page.get("getComputedStyle(document.body).backgroundColor");
    const dark = await paper();
    await page.click("#theme");
    const light = await paper();
    check(dark !== light, "another colour");
    await page.open(`${writer.admin}/`);
    check((await paper()) === light, "it is kept");
  });
}

async function ofSilence(browser, { writer }) {
  await test("a node that does not answer is called so, and greyed", { browser, url: writer.admin, silent: false }, async (page) => {
    await page.until(shows("#fresh", "live"));
    await page.until(shows("#verdict-title", "In step"));
    await writer.stop("SIGKILL");
    await page.until(shows("#fresh", "no answer"));
    await page.until(shows("#away", "The data shown is from"));
    await page.until(`document.querySelector("#main").dataset.old === "true"`);
    // So long that its reader would be away, had nothing been heard of it.
    await page.until(`/ 1[2-9] s ago/.test(document.querySelector("#away").innerText)`);
    check((await page.text("#verdict-title")) === "In step", "what it last said stays, whatever time goes by");
    await writer.start();
    await page.until(shows("#fresh", "live"));
    await page.until(`document.querySelector("#away").hidden && document.querySelector("#main").dataset.old === "false"`);
  });
}

async function ofACluster(browser, { folder }) {
  const [a, b, c] = await startCluster(program, folder);
  try {
    await until("the cluster takes writes", () => a.run("CREATE TABLE IF NOT EXISTS t (n)"));
    await test("a member shows the cluster and draws all members", { browser, url: a.admin }, async (page) => {
      await page.until(shows("#cluster-copies", "leader at"));
      await page.until(shows("#cluster-head", "(manager)"));
      await page.until(`/leader;.*follower/.test(document.querySelector("#picture svg").ariaLabel)`);
      await wellMade(page);
      await picture(page, "cluster", WIDE, false);
    });
    await b.stop("SIGKILL");
    await test("a voter without a database says what is wrong", { browser, url: c.admin }, async (page) => {
      await page.until(shows("#cluster-problems", "b is down"));
      await page.until(shows("#verdict-title", "The cluster needs attention"));
      await page.until(shows("#cluster-problems", "no writes"));
    });
    await test("a member without a quorum shows no copy as well", { browser, url: a.admin, silent: false }, async (page) => {
      await page.until(shows("#verdict-text", "No write is acknowledged here"));
      await page.until(shows("#cluster-problems", "no writes"));
      await page.until(`!document.querySelector("#cluster-copies .good, #followers .good")`);
    });
  } finally {
    await Promise.all([a, b, c].map((node) => node.stop("SIGKILL")));
  }
}

async function confirm(page, button) {
  await page.click(button);
  await page.until(`document.querySelector("#ask").open`);
  await page.click("#ask-yes");
}

const listed = (page) => page.get(`[...document.querySelectorAll("#list tr")].map((row) => row.cells[0].innerText)`);

async function ofDatabases(browser, { folder }) {
  const node = await startSingle(program, folder);
  const at = { browser, url: node.admin };
  try {
    for (let n = 10; n < 40; n++) await node.create(`tenant_${n}`);
    await test("databases are listed by pages, searched and opened", at, async (page) => {
      await page.until(shows("#list", "tenant_10"));
      check((await listed(page)).length === 12, "one page is shown");
      await wellMade(page);
      await picture(page, "databases", WIDE, false);
      await page.click("#list-next");
      await page.until(shows("#list", "tenant_21"));
      check(!(await listed(page)).includes("tenant_20"), "the first page is gone");
      check(await page.get(shows("#list", "KiB")), "sizes are shown");
      const { clients } = await (await fetch(`${node.admin}/v1/databases`)).json();
      const body = JSON.stringify({ stmt: { sql: "CREATE TABLE large AS SELECT randomblob(2000000) AS b" } });
      await fetch(`${clients}/tenant_37/v1/execute`, { method: "POST", headers: { "content-type": "application/json" }, body });
      await page.get(`Object.assign(document.querySelector("#list-sort"), { value: "size" }).dispatchEvent(new Event("change"))`);
      await page.until(shows("#list tr", "tenant_37"));
      await page.fill("#list-search", "tenant_39");
      await page.until(`document.querySelector("#list").rows.length === 1`);
      await page.click("#list a");
      await page.until(`document.title.startsWith("tenant_39 at single")`);
    });
    await test("a database is created, dropped after a question, and brought back", { ...at, size: NARROW, dark: true, silent: false }, async (page) => {
      await page.fill("#create-name", "acme");
      await page.click("#create");
      await page.until(shows("#list-result", "Created acme"));
      await page.fill("#create-name", "acme");
      await page.click("#create");
      await page.until(`document.querySelector("#list-result").dataset.level === "bad"`);
      await page.click(`[aria-label="Drop acme"]`);
      await page.click("#ask-no");
      check((await fetch(`${node.admin}/v1/databases/acme`)).ok, "Cancel drops nothing");
      await confirm(page, `[aria-label="Drop acme"]`);
      await page.until(shows("#list-result", "brought back until"));
      await page.until(`!${shows("#list", "acme")}`);
      await page.click("#list-dropped");
      await page.until(shows("#list", "Undrop"));
      await wellMade(page);
      await picture(page, "databases-dropped", NARROW, true);
      await page.click(`[aria-label="Undrop acme"]`);
      await page.until(shows("#list-result", "acme is back"));
      check((await fetch(`${node.admin}/v1/databases/acme`)).ok, "it exists again");
    });
  } finally {
    await node.stop("SIGKILL");
  }
}

async function ofPlacedDatabases(browser, { folder }) {
  const [a, b, c] = await startCluster(program, mkdtempSync(join(folder, "placed-")));
  try {
    await until("the cluster creates a database", () => a.create("tenant_10", { to: ["a", "b"] }).then(() => true));
    for (let n = 11; n < 25; n++) await a.create(`tenant_${n}`, { to: ["a", "b"] });
    await a.create("zebra", { to: ["c"] });
    await test("a database without a copy here names its nodes", { browser, url: a.admin, silent: false }, async (page) => {
      await page.open(`${a.admin}/#zebra`);
      await page.until(`/zebra.*\\bc\\b/.test(document.querySelector("#elsewhere").innerText)`);
      check(!(await page.get(`document.querySelector("#sql").checkVisibility()`)), "no other database stands in for it");
      await wellMade(page);
      await picture(page, "databases-elsewhere", WIDE, false);
      await page.click(`#list a[href="#tenant_10"]`);
      await page.until(`document.title.startsWith("tenant_10 at a")`);
      await page.until(shows("#cluster-copies", "tenant_10"));
    });
    await c.stop("SIGKILL");
    await test("a database with a problem comes first, whatever its name", { browser, url: a.admin }, async (page) => {
      await page.until(shows("#list tr", "zebra"));
      await wellMade(page);
      await picture(page, "databases-problem", WIDE, false);
    });
    await test("the top line of a healthy database shows the cluster's problem", { browser, url: a.admin, silent: false }, async (page) => {
      await page.open(`${a.admin}/#tenant_10`);
      await page.until(`document.title === "tenant_10 at a: The cluster needs attention"`);
      await page.until(shows("#verdict-text", "c is down"));
    });
  } finally {
    await Promise.all([a, b, c].map((node) => node.stop("SIGKILL")));
  }
}

async function ofLocks(browser, { writer }) {
  await fetch(`${writer.url}/v1/locks/nightly%2Freport`, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ owner: EVIL, ttl: "10m" }) });
  await test("a lock is shown, and can be ended", { browser, url: writer.admin }, async (page) => {
    await page.until(shows("#locks", EVIL));
    await wellMade(page);
    await picture(page, "locks", WIDE, false);
    await confirm(page, "#locks button");
    await page.until(`document.querySelector("#locks-card").hidden`);
  });
}

async function ofWriters(browser, { folder, writer: queue }) {
  const [east, west] = await startWriters(program, folder, queue);
  const note = async (node) => (await node.run("SELECT note FROM t")).rows[0][0].value;
  try {
    await east.run("CREATE TABLE t (id INT NOT NULL PRIMARY KEY, note)");
    await east.run("INSERT INTO t VALUES (1, 'first')");
    await until("west has the row", () => note(west));
    await queue.stop();
    await east.run("UPDATE t SET note = ?", EVIL);
    await west.run("UPDATE t SET note = 'newer'");
    await queue.start();
    await test("many writers are shown, and a conflict is decided", { browser, url: east.admin }, async (page) => {
      await page.until(shows("#conflicts", EVIL));
      await page.until(shows("#writers", "equal"));
      await wellMade(page);
      await picture(page, "writers", WIDE, false);
      await confirm(page, "#conflicts button:last-child");
      await until("west has the chosen value", async () => (await note(west)) === EVIL);
    });
    await ofHeldTransactions(browser, queue, east, west);
  } finally {
    await Promise.all([east, west].map((node) => node.stop("SIGKILL")));
  }
}

/** West loses a sign-up and its 25 updates, and then an update of a row that east has changed too. */
async function holdTransactions(queue, east, west) {
  await east.run("CREATE TABLE users (id INT NOT NULL PRIMARY KEY, mail TEXT UNIQUE, name TEXT, visits INT)");
  await east.run("INSERT INTO users VALUES (1, 'kim@example.com', 'Kim', 0)");
  await until("west has the row", async () => (await west.run("SELECT * FROM users")).rows.length);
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

async function ofHeldTransactions(browser, queue, east, west) {
  await holdTransactions(queue, east, west);
  await test("held transactions are grouped, and show both sides", { browser, url: east.admin }, async (page) => {
    const entries = (n) => page.until(`document.querySelectorAll("#held .held-title").length === ${n}`);
    const marked = async (entry) => {
      await page.click(`${entry} button[aria-expanded]`);
      return page.until(`[...document.querySelectorAll("${entry} mark")].map((it) => JSON.parse(it.innerText)).sort().join()`);
    };
    const update = "#held > li:last-child";
    await page.until(shows("#held-summary", "27 transactions, from 2 conflicts"));
    await entries(2);
    check((await marked("#held > li:first-child")) === "sam@example.com,sam@example.com", "the clash is marked");
    for (const name of ["Sam East", EVIL]) await page.until(shows("#held .sides", name));
    check((await marked(update)) === "Kim East,Kim West,k@example.com,k@example.com", "both updates are marked");
    for (const [name, size, dark] of [["sides-360-dark", NARROW, true], ["sides", WIDE, false]]) {
      await page.look({ ...size, dark });
      await picture(page, name, size, dark);
      await wellMade(page);
    }
    for (const shown of [22, 27]) {
      await page.click("#held .more");
      await entries(shown);
    }
    await east.run("DELETE FROM users WHERE id = 4");
    await east.run("DELETE FROM users WHERE id = 1");
    await until("the writers are equal", async () => (await east.status()).writers.equal);
    await page.click(`${update} button[aria-label^=Replay]`);
    await page.until(shows("#ask", "may overwrite newer data"));
    await page.click("#ask-yes");
    await page.until(shows("#held-result", "Warning: "));
    await entries(26);
  });
}

/** An application with a collation of its own. */
const APPLICATION = `import sqlite3, sys
db = sqlite3.connect(sys.argv[1])
db.create_collation("own", lambda a, b: (a > b) - (a < b))
db.executescript(sys.argv[2])
db.close()`;

async function ofAMirror(browser, { folder }) {
  const source = join(folder, "app.db");
  const write = (sql) => execFileSync("python3", ["-c", APPLICATION, source, sql]);
  write(`PRAGMA journal_mode = WAL; CREATE TABLE t (v); INSERT INTO t VALUES (1), (2), (3); CREATE INDEX "${EVIL}" ON t (v COLLATE own)`);
  const mirror = await startMirror(program, folder, source);
  try {
    await test("a mirror names what its copies lack", { browser, url: mirror.admin }, async (page) => {
      await page.until(shows("#inexact", EVIL));
      await page.until(shows("#verdict-title", "not everything exactly"));
      await wellMade(page);
      await picture(page, "mirror", WIDE, false);
    });
    await mirror.stop();
    write("DELETE FROM t");
    await mirror.start();
    await test("a mirror of an emptied file names the decision", { browser, url: mirror.admin, size: NARROW }, async (page) => {
      await page.until(shows("#verdict-do", "--keep source"));
      await wellMade(page);
      await picture(page, "mirror-restored", NARROW, false);
    });
  } finally {
    await mirror.stop("SIGKILL");
  }
}

const pair = await Pair.start(program);
const browser = new Chromium(chromium);
try {
  await fill(pair);
  const stopTraffic = traffic(pair.writer);
  await ofTheWriter(browser, pair);
  await ofTheReader(browser, pair);
  await ofLooks(browser, pair);
  await Promise.all([ofADeath(browser, pair), ofTheTheme(browser, pair)]);
  await stopTraffic();
  await ofADeadWriter(browser, pair);
  await ofARestore(browser, pair);
  await ofAToken(browser, pair);
  await ofSilence(browser, pair);
  await ofACluster(browser, pair);
  await ofDatabases(browser, pair);
  await ofPlacedDatabases(browser, pair);
  await ofLocks(browser, pair);
  await ofWriters(browser, pair);
  await ofAMirror(browser, pair);
} catch (error) {
  failed += 1;
  console.log(`FAIL the console in a browser: ${error.stack}`);
} finally {
  if (failed && process.env.VERBOSE) console.log(pair.writer.log().slice(-4000), pair.reader.log().slice(-4000));
  await browser.stop();
  await pair.stop();
}
process.exit(failed ? 1 : 0);
