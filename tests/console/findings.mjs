// The console chooses views and leaves out repeats by codes and subjects, whatever the wording. Needs no browser:
//
//   node tests/console/findings.mjs

import assert from "node:assert/strict";
import { findingsOf } from "../../crates/api/src/console/findings.js";

globalThis.location = { origin: "http://a" };

const finding = (code, what, fields) => ({ code, subject: "", node: "", databases: [], more: 0, grade: "degraded", what, hint: "", ...fields });

/** The view and the level of each finding that the console of node `a` shows. */
function shown(problems, findings = []) {
  const status = { node: "a", databases: [], placed: { unwell: [] }, health: { findings } };
  return findingsOf({ status, cluster: { problems } }).map(({ view, level }) => `${view} ${level}`);
}

function test(name, run) {
  try {
    run();
    console.log(`ok ${name}`);
  } catch (error) {
    process.exitCode = 1;
    console.log(`FAIL ${name}: ${error.message}`);
  }
}

test("the view and the level do not depend on the wording", () => {
  const views = { held: "held", prepared: "data/locks", "no-backup": "backups", "node-away": "nodes", other: "nodes" };
  for (const what of ["something", "no writes", "backup is down", "writes are held", "writes wait for the decision"]) {
    for (const [code, view] of Object.entries(views)) {
      assert.deepEqual(shown([finding(code, what)]), [`${view} warn`]);
      assert.deepEqual(shown([], [finding(code, what)]), [`${view} warn`]);
    }
    assert.deepEqual(shown([finding("no-leader", what, { grade: "read-only" })]), ["nodes bad"]);
  }
});

test("a repeat has the same node, code and subject", () => {
  const own = [finding("disk-low", "full")];
  assert.equal(shown([finding("disk-low", "in other words", { node: "a" })], own).length, 1);
  assert.equal(shown([finding("disk-low", "at b: full", { node: "b" })], own).length, 2);
  assert.equal(shown([finding("disk-stalled", "at a: full", { node: "a" })], own).length, 2);

  const away = [finding("node-away", "b is missing", { subject: "b" })];
  assert.equal(shown([finding("node-away", "b is down", { subject: "b" })], away).length, 1);
  assert.equal(shown([finding("node-away", "c is down", { subject: "c" })], away).length, 2);
});
