// The console in a cluster: the preset quorum with its backup, and tenants.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { readdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startChain, startCluster, startSingle, traffic, until } from "./nodes.mjs";

async function byRole(nodes) {
  const roles = await Promise.all(nodes.map(async (node) => (await node.status()).role));
  return [...nodes.filter((_, i) => roles[i] === "writer"), ...nodes.filter((_, i) => roles[i] !== "writer")];
}

async function ofBackups({ program, folder, test }, [leader, follower], location) {
  await leader.run("INSERT INTO orders (item) VALUES ('kept')");
  await sleep(1100);
  const point = new Date().toISOString().slice(0, 19);
  await sleep(1100);
  await leader.run("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 299) INSERT INTO orders (item) SELECT i FROM n");
  await leader.run("DELETE FROM orders");
  await until("the backup has everything", async () => (await leader.status()).backup.behind === 0);

  await test("a follower shows what can be restored, with a command that works", { node: follower, hash: "#/backups", refusals: true }, async (page) => {
    await page.sees("#ranges", "You can restore any point from");
    for (const [text, problem] of [
      ["2001-01-01T00:00:01", "cannot restore"], [point.slice(0, -1), "Enter a whole time"], ["2999-01-01 00:00:00", "future"], ["2027-02-30 10:00:00", "Enter a whole time"],
    ]) {
      await page.fill("#point", text);
      assert.ok(!(await page.isVisible("#restore-to")), text);
      await page.sees("#point-error", problem);
      assert.ok(!(await page.isVisible("#restore-to")), text);
    }
    await page.click("#point-newest");
    await page.sees("#point-version", "the newest state in the backup, with every commit");
    await page.sees("#largest tr", "orders: 300 deleted");
    await page.click("#largest button");
    await page.sees("#restore-undoes", "This undoes 1 commit (orders: 300 deleted).");
    await page.sees("#restore-to", "--position");
    const [, shownTime] = await page.texts("#largest tr:first-child td");
    assert.ok(Math.abs(Date.parse(shownTime) - Date.parse(`${point}Z`)) < 60_000 && shownTime.endsWith("UTC"), shownTime);
    assert.ok((await page.texts("#timeline .commit")).length > 1);
    await page.fill("#point", point);
    await page.sees("#restore-to", `--at ${point}Z`);
    await page.sees("#restore-undoes", "2 commits (orders: 299 inserted, 300 deleted)");
    const shell = (command) => execSync(command.replace(/^syncline/, program), { cwd: folder, stdio: "pipe" }).toString();
    shell(await page.text("#restore-to"));
    assert.equal(shell(`python3 -c "import sqlite3; print(*sqlite3.connect('main.db').execute('SELECT item FROM orders'))"`), "('kept',)\n");
    assert.match(shell(`${await page.text("#restore-into")} --dry-run`), /orders/);

    await page.click("#backup-verify");
    await page.sees("#backup-checks", "match their digests");
    await page.inspect("backups");
    const snapshot = readdirSync(location, { recursive: true }).find((name) => name.endsWith(".db.zst"));
    writeFileSync(join(location, snapshot), "not a snapshot any more");
    await page.click("#backup-verify");
    await page.sees("#backup-checks", "and failed");
    await page.sees("#ranges", "may not restore");
    await page.go("overview");
    await page.sees("#findings", "last check of the backup has failed");
  });
}

export async function quorum(context) {
  const { program, folder, keep, test } = context;
  const location = join(folder, "the shop's backup");
  const nodes = keep(await startCluster(program, folder, { settings: `backup.to = ${JSON.stringify(location)}` }));
  await until("the cluster takes writes", () => nodes[0].run("CREATE TABLE IF NOT EXISTS visits (id INTEGER PRIMARY KEY, place TEXT)"));
  const [leader, second, third] = await byRole(nodes);
  await leader.run("CREATE TABLE orders (id INTEGER PRIMARY KEY, item TEXT)");
  const stopTraffic = traffic(leader);
  try {
    await test("every node of a cluster is listed with its details and a link to its console", { node: second, hash: "#/nodes" }, async (page) => {
      await page.until(`document.querySelectorAll("#nodes a").length === 2`);
      const links = await page.get(`[...document.querySelectorAll("#nodes a")].map((link) => link.origin).sort()`);
      assert.deepEqual(links, [leader.admin, third.admin].sort());
      for (const row of await page.texts("#nodes tr")) assert.match(row, /(leader|follower).*http:\S+\s+\d+\.\d+\.\d+.*\d s.*iB \(\d+ %\).*iB\s+no TLS/s);
      await page.go("overview");
      await page.sees("#verdict-title", "All is well");
      await page.draws("a:good", "b:good", "c:good");
    });
    await test("every view works in a cluster that loses a node", { node: leader }, async (page) => {
      await page.draws("a:good", "b:good", "c:good");
      await third.stop("SIGKILL");
      await page.draws(`${leader.name}:good`, `${second.name}:good`, `${third.name}:dead`);
      await page.sees("#findings", `${third.name} is down`);
      await page.tour("quorum");
    });
  } finally {
    await stopTraffic();
  }
  await ofBackups(context, [leader, second], location);
  await second.stop("SIGKILL");
  await test("a member without a quorum shows no copy as well", { node: leader, refusals: true }, async (page) => {
    await page.sees("#findings", "No writes");
    await page.until(`document.querySelector("#verdict").dataset.level === "bad" && !document.querySelector("#picture [data-level=good]")`);
    await page.inspect("no-quorum");
    await page.sees("#findings", "start it");
    await page.get(`[...document.querySelectorAll("#findings li")].findLast((item) => item.innerText.includes("start it")).id = "step"`);
    assert.ok(await page.isOnScreen("#step"));
  });
}

export async function handover({ program, folder, keep, test }) {
  const nodes = keep(await startCluster(program, folder, { scopes: { admin: "*:admin", own: "main:read" } }));
  await until("the cluster takes writes", () => nodes[0].run("CREATE TABLE IF NOT EXISTS t (v)"));
  const [, next, third] = await byRole(nodes);
  await test("a token for one database gets no advice to promote in a cluster", { node: third, refusals: true }, async (page) => {
    await page.signIn(third.tokens.own);
    await page.sees("#verdict-title", "All is well");
    await page.get(`window.said = new Set(), new MutationObserver(() => said.add(verdict.innerText)).observe(verdict, { subtree: true, childList: true })`);
    // A handover takes a moment, in which the page must happen to ask.
    await page.get(`setInterval(() => dispatchEvent(new Event("syncline-changed")), 50)`);
    await next.post("promote", {});
    await page.sees("#picture .box-name", next.name);
    await next.stop("SIGKILL");
    await page.until(`document.querySelector("#picture > ul > li[data-level=good] .box-name").innerText !== "${next.name}"`);
    assert.doesNotMatch(await page.get("[...said].join()"), /promote/);
  });
}

export async function replicas({ program, folder, keep, test }) {
  const nodes = keep(await startCluster(program, folder));
  await until("the cluster takes writes", () => nodes[0].run("CREATE TABLE IF NOT EXISTS t (v)"));
  const [, follower] = await byRole(nodes);
  const [, last] = keep(await startChain(program, folder, ["r1", "r2"], follower));
  const parentOf = (name) => `[...document.querySelectorAll("#picture .box-name")].find((it) => it.innerText === "${name}")?.closest("ul").closest("li").querySelector(".box-name").innerText`;
  await test("a read replica draws its way from the cluster, through another replica", { node: last }, async (page) => {
    await page.until(`${parentOf("r2")} === "r1" && ${parentOf("r1")} === "${follower.name}"`);
  });
}

export async function lostBackup({ program, folder, keep, test }) {
  const location = join(folder, "backup");
  const node = keep(await startSingle(program, folder, `backup.to = ${JSON.stringify(location)}`));
  for (const sql of ["CREATE TABLE t (v)", "INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)"]) {
    await node.run(sql);
    await until("the backup has the write", async () => (await node.status()).backup.behind === 0);
  }
  const newest = readdirSync(location, { recursive: true }).filter((name) => name.includes("/commits/")).sort().at(-1);
  await test("a backup that loses its newest object is a finding, until the object is back", { node, hash: "#/backups" }, async (page) => {
    await page.sees("#backup-checks", "no object is missing");
    renameSync(join(location, newest), join(folder, "aside"));
    await page.click("#backup-list");
    await page.sees("#backup-notes", "has lost commits");
    await page.sees("#restore-to", "--position");
    await page.go("overview");
    await page.sees("#verdict-title", "The backup has a problem");
    renameSync(join(folder, "aside"), join(location, newest));
    await page.click("#findings a");
    await page.sees("#backup-checks", "no object is missing");
    await page.go("overview");
    await page.sees("#verdict-title", "All is well");
  });
  await test("a failed test of a restore outlasts a restart", { node, hash: "#/backups", refusals: true }, async (page) => {
    const snapshot = readdirSync(location, { recursive: true }).find((name) => name.endsWith(".db.zst"));
    writeFileSync(join(location, snapshot), "not a snapshot any more");
    await page.click("#backup-verify");
    await page.sees("#backup-checks", "and failed");
    await node.stop("SIGKILL");
    await node.start();
    await page.open(`${node.admin}/?again`);
    await page.sees("#findings", "last check of the backup has failed");
  });
}

export async function tenants({ program, folder, keep, test }) {
  const [a, b, c] = keep(await startCluster(program, folder, { voters: ["c"] }));
  await until("the cluster creates a database", () => a.create("tenant_10", { to: ["a", "b"] }).then(() => true));
  for (let n = 11; n < 37; n++) await a.create(`tenant_${n}`, { to: ["a", "b"] });
  await a.create("zebra", { to: ["c"] });
  const body = JSON.stringify({ stmt: { sql: "CREATE TABLE t (v)" } });
  await fetch(`${a.url}/tenant_10/v1/execute`, { method: "POST", headers: { "content-type": "application/json" }, body });

  await test("a tenant without a copy here leads to the console of its node", { node: a, hash: "#zebra", refusals: true }, async (page) => {
    await page.draws("c:good");
    await page.go("data/sql");
    await page.sees("#unavailable", "zebra");
    assert.ok(!(await page.isVisible("#sql")), "no other database stands in for it");
    await page.click("#unavailable a");
    await page.until(`document.querySelector("#nodes a[href='${c.admin}/#/overview?database=zebra']")`);
  });
  await fetch(`${a.admin}/v1/databases/tenant_36`, { method: "DELETE" });
  await test("a link to a dropped tenant of a cluster says so", { node: a, hash: "#tenant_36", refusals: true }, (page) => page.sees("#verdict-title", "tenant_36 was dropped"));
  await b.stop("SIGKILL");
  await test("a voter without a database says what is wrong", { node: c }, async (page) => {
    await page.sees("#findings", "b is down");
    await page.until(`document.querySelector("#picture [data-level=dead]")`);
    await page.inspect("voter");
  });
  await b.start();
  await c.stop("SIGKILL");
  await test("a tenant with a problem comes first, and every view works for another one", { node: a, hash: "#/databases", refusals: true }, async (page) => {
    await page.sees("#list tr", "zebra");
    await page.click("#list a[href$=tenant_10]");
    await page.sees("#findings", "c is down");
    await page.draws("a:good", "b:good");
    await page.tour("tenants", "tenant_10");
  });
}

export async function listOfDatabases({ program, folder, keep, test }) {
  const node = keep(await startSingle(program, folder));
  const exists = async (name) => (await fetch(`${node.admin}/v1/databases/${name}`)).ok;
  for (let n = 10; n < 40; n++) await node.create(`tenant_${n}`);
  const body = JSON.stringify({ stmt: { sql: "CREATE TABLE large AS SELECT randomblob(2000000) AS b" } });
  await fetch(`${node.url}/tenant_37/v1/execute`, { method: "POST", headers: { "content-type": "application/json" }, body });

  await test("databases are listed in pages, sorted, searched and opened", { node, hash: "#/databases" }, async (page) => {
    await page.sees("#list", "tenant_10");
    assert.equal((await page.texts("#list tr")).length, 25);
    await page.click("#list-next");
    await page.sees("#list tr", "tenant_34");
    await page.reload();
    await page.sees("#list tr", "tenant_34");
    await page.choose("#list-sort", "size");
    await page.sees("#list tr", "tenant_37");
    await page.fill("#list-search", "ANT_39");
    await page.until(`document.querySelector("#list").rows.length === 1`);
    await page.click("#list a");
    await page.until(`document.title.startsWith("Overview · tenant_39 at single")`);
    for (const comeBack of [() => page.get("history.back()"), () => page.reload()]) {
      await comeBack();
      await page.sees("#list tr", "tenant_39");
      assert.deepEqual(await page.get(`["#list-search", "#list-sort"].map((id) => document.querySelector(id).value)`), ["ANT_39", "size"]);
    }
  });
  await test("a database is created, dropped after a question, and brought back", { node, hash: "#/databases", refusals: true }, async (page) => {
    for (const result of ["Created acme", "already"]) {
      await page.fill("#create-name", "acme");
      await page.click("#create");
      await page.sees("#list-result", result);
    }
    await page.click(`[aria-label="Drop acme"]`);
    await page.click("#ask-no");
    assert.ok(await exists("acme"), "Cancel drops nothing");
    // In a slow browser, the next question opens before the event that ends the previous one.
    await page.click(`[aria-label="Drop acme"]`);
    await page.get(`(async () => {
      const drop = document.querySelector("[aria-label='Drop acme']");
      document.querySelector("#ask-no").click();
      while (drop.ariaDisabled === "true") await null;
      drop.click();
    })()`);
    await page.get("new Promise((drawn) => requestAnimationFrame(drawn))");
    await page.click("#ask-yes");
    await page.sees("#list-result", "brought back until");
    assert.ok(await page.isOnScreen("#list-result"));
    for (const [name, title] of [["acne", "There is no database acne"], ["acme", "acme was dropped"]]) {
      await page.get(`location.hash = "#/overview?database=${name}"`);
      await page.sees("#verdict-title", title);
      assert.doesNotMatch(await page.get("document.title + document.body.innerText"), /All is well|no copy/);
    }
    await page.click("#findings a");
    await page.sees("#list", "Undrop");
    await page.inspect("dropped");
    await page.doubleClick(`[aria-label="Undrop acme"]`);
    await page.sees("#list-result", "acme is back");
    assert.equal(page.requests.filter((url) => url.endsWith("/undrop")).length, 1);
    assert.ok(await exists("acme"));
  });
}

export async function application({ program, folder, keep, test }) {
  const nodes = keep(await startCluster(program, folder, { settings: `mirror.source = "app.db"`, hasApplication: true }));
  await until("the application answers", async () => (await fetch(nodes[0].published)).ok);
  const [leader, follower] = await byRole(nodes);
  await test("a follower shows where the application runs, and how long its answers wait", { node: follower }, async (page) => {
    await page.draws("application:good", "a:good", "b:good", "c:good");
    await page.sees("#picture", `at ${leader.name}`);
    await page.inspect("application-overview");
    await page.go("nodes");
    await page.sees("#mirror-notes", `The command runs at ${leader.name}`);
    await page.sees("#mirror-notes", "Its answers have waited for replication");
    await page.inspect("application-nodes");
  });
}
