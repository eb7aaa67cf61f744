// What the JavaScript suites share: where they run, how they report, how they ask for a restart.
//
// A suite is `node SUITE.mjs CLIENT WHERE URL` with, in the environment, OTHER_URL (another node of
// the same databases) and RESTART (a command that restarts the node at URL and returns when it serves).
// Where the node asks for tokens there are TOKEN, READ_TOKEN (which may only read), and ONLY: the tests to run.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";

export const [client, where, url] = process.argv.slice(2);
export const otherUrl = process.env.OTHER_URL;
export const authToken = process.env.TOKEN || undefined;
const only = process.env.ONLY?.trim().split("\n");

// A name that no other client and no other node's run uses.
export const prefix = `${client.replaceAll("-", "_")}_${where}`;

export const restartNode = () => execFileSync(process.env.RESTART, { stdio: "inherit" });

// Tries again while the node may still be thought gone: a client may fail the request that finds its
// connection closed, but must then connect again by itself.
export async function eventually(call) {
  let last;
  for (let attempt = 0; attempt < 20; attempt++) {
    try {
      return await call();
    } catch (error) {
      last = error;
      await sleep(100);
    }
  }
  throw last;
}

// The call must fail, with an error that `is` accepts.
export async function refused(call, is) {
  let error;
  try {
    await call();
  } catch (caught) {
    error = caught;
  }
  assert.ok(error, "no error where one was due");
  assert.ok(is(error), `the wrong error: ${error.stack} ${JSON.stringify(error)}`);
}

// What holds of tokens: `open` connects to an address with one, `read` and each of `writes` ask something then.
export const tokenTests = ({ open, read, writes, reason = /401|AUTH_REQUIRED/ }) => ({
  async wrong_token() {
    await refused(() => read(open(url, "nonsense")), says(reason));
  },

  async read_only_token() {
    // The clients' own scheme, which means TLS to all of them; over ws, `libsql:` would go over http.
    const by = open(url.replace(/^https/, "libsql"), process.env.READ_TOKEN);
    const before = await read(by);
    for (const write of writes) await refused(() => write(by), says(/AUTH_SCOPE|needs the scope/));
    assert.deepEqual(await read(by), before);
  },
});
const says = (words) => (error) => words.test(`${error.code} ${error.message} ${error.cause?.message} ${error.cause?.code}`);

const chosen = (tests) => Object.entries(tests).filter(([test]) => (only ? only.includes(test) : !test.endsWith("_token")));

// Runs the tests in their order, one line each. What the client cannot do is `cannot`, with the reason.
export async function run(tests, cannot = {}) {
  let failed = 0;
  for (const [test, call] of chosen(tests)) {
    try {
      await call();
      console.log(`ok   ${client} ${where} ${test}`);
    } catch (error) {
      failed += 1;
      console.log(`FAIL ${client} ${where} ${test}: ${error.stack}`);
    }
  }
  for (const [test, reason] of chosen(cannot)) console.log(`none ${client} ${where} ${test}: ${reason}`);
  process.exit(failed ? 1 : 0);
}
