// The console in a browser, against nodes at work:
//
//   node tests/console/suite.mjs SYNCLINE CHROMIUM FOLDER [GROUP]
//
// Prints "ok" or "FAIL" for each test, and leaves pictures in FOLDER.

import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Chromium } from "./chromium.mjs";
import * as clusters from "./clusters.mjs";
import * as data from "./data.mjs";
import * as decisions from "./decisions.mjs";
import { Harness } from "./harness.mjs";
import * as queues from "./queues.mjs";
import * as singles from "./singles.mjs";

const [program, chromium, pictures, wanted = ""] = process.argv.slice(2);
/** The groups mostly wait for nodes to notice something, so the lanes run side by side. */
const LANES = [{ ...singles, ...data, ...decisions }, { ...clusters, ...queues }];

mkdirSync(pictures, { recursive: true });
const browser = new Chromium(chromium);
const harness = new Harness(browser, pictures);

/** A group gets a folder of its own, and `keep`, which stops the nodes that it is given when the group ends. */
async function runGroup(name, group) {
  const folder = mkdtempSync(join(tmpdir(), "syncline-console-nodes-"));
  const nodes = [];
  const keep = (started) => {
    nodes.push(...[started].flat());
    return started;
  };
  try {
    await group({ program, folder, keep, test: harness.test.bind(harness) });
  } catch (error) {
    harness.failed += 1;
    console.log(`FAIL the console under ${name}: ${error.stack}`);
  } finally {
    await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

await Promise.all(LANES.map(async (groups) => {
  for (const [name, group] of Object.entries(groups)) if (name.includes(wanted)) await runGroup(name, group);
}));
await browser.stop();
process.exit(harness.failed ? 1 : 0);
