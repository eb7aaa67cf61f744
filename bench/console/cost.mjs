// See `run`.

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Chromium } from "../../tests/console/chromium.mjs";
import { startCluster, until } from "../../tests/console/nodes.mjs";

const [program, chromium, tenants, seconds] = process.argv.slice(2);
const VIEWS = ["overview", "nodes", "databases", "data", "data/statements", "held", "backups"];
const TABLES = 50;
const CREATORS = 16;
/** Linux reports processor time in hundredths of a second, which is one per cent of a core for each second. */
const ticks = (node) => readFileSync(`/proc/${node.child.pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11, 13).reduce((sum, n) => sum + Number(n), 0);
const sleep = (time) => new Promise((next) => setTimeout(next, time * 1000));

async function percentOfCore(node) {
  const before = ticks(node);
  await sleep(seconds);
  return (ticks(node) - before) / seconds;
}

async function fill(node) {
  await until("the cluster takes writes", () => node.run("CREATE TABLE IF NOT EXISTS t0 (v)"));
  for (let n = 1; n < TABLES; n++) await node.run(`CREATE TABLE t${n} (id INTEGER PRIMARY KEY, v)`);
  let next = 0;
  await Promise.all(Array.from({ length: CREATORS }, async () => {
    while (next < tenants) await node.create(`tenant_${next++}`);
  }));
  const open = async () => (await (await fetch(`${node.admin}/v1/status`)).json()).placed.open;
  while (await open()) await sleep(1);
}

const folder = mkdtempSync(join(tmpdir(), "syncline-console-cost-"));
const nodes = await startCluster(program, folder, { settings: `\n[template]\nclose_after = "5s"` });
const browser = new Chromium(chromium);
try {
  await fill(nodes[0]);
  await sleep(10);
  const idle = await percentOfCore(nodes[0]);
  console.log(`${tenants} tenants, no console: ${idle.toFixed(2)} % of a core`);
  const page = await browser.page();
  for (const view of VIEWS) {
    await page.open(`${nodes[0].admin}/#/${view}`);
    await page.until(`document.querySelector("#fresh").dataset.state === "live"`);
    console.log(`${view}: ${((await percentOfCore(nodes[0])) - idle).toFixed(2)} % more`);
  }
} finally {
  await browser.stop();
  await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
  rmSync(folder, { recursive: true, force: true });
}
