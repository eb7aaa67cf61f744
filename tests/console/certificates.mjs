// Chromium accepts the certificates of `syncline init` once it has their authority, and only then:
//
//   node tests/console/certificates.mjs SYNCLINE CHROMIUM
//
// Each browser gets a home folder of its own, so the user's authorities are neither read nor changed.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "node:tls";
import { Chromium } from "./chromium.mjs";
import { freePort, until } from "./nodes.mjs";

const [program, chromium] = process.argv.slice(2);
const folder = mkdtempSync(join(tmpdir(), "syncline-certificates-"));
const port = await freePort();
const adminPort = await freePort();

const read = (path) => readFileSync(join(folder, path), "utf8");
const run = (command, ...args) => execFileSync(command, args, { cwd: folder, stdio: "pipe" });

/** Chromium resolves every name below `localhost` to loopback by itself. */
function init(out) {
  run(program, "init", "--node", `a=https://127.0.0.1:${port}`, "--admin-port", `a=${adminPort}`, "--host", "db.localhost", "--out", out);
}

function waitForCertificate() {
  const { fingerprint256 } = new X509Certificate(read("prod/a/node.pem"));
  return until("the node shows the certificate in its folder", async () => {
    const socket = connect({ host: "127.0.0.1", port: adminPort, ca: read("prod/ca.pem") });
    await once(socket, "secureConnect");
    const shown = socket.getPeerCertificate().fingerprint256;
    socket.destroy();
    return shown === fingerprint256;
  });
}

function browserTrusting(authority) {
  const home = mkdtempSync(join(folder, "home-"));
  const store = join(home, ".pki/nssdb");
  mkdirSync(store, { recursive: true });
  run("certutil", "-d", `sql:${store}`, "-N", "--empty-password");
  if (authority) run("certutil", "-d", `sql:${store}`, "-A", "-t", "C,,", "-n", "syncline", "-i", authority);
  return new Chromium(chromium, { PATH: process.env.PATH, HOME: home });
}

/** Chromium's reason to refuse the console at `host`, or undefined. */
async function refusal(browser, host) {
  const page = await browser.page();
  return (await page.send("Page.navigate", { url: `https://${host}:${adminPort}/` })).errorText;
}

async function logIn(browser, host) {
  assert.equal(await refusal(browser, host), undefined);
  const page = await browser.page();
  await page.open(`https://${host}:${adminPort}/`);
  await page.until(`document.querySelector("#login").open`);
  await page.fill("#token", read("prod/admin.token").trim());
  await page.press("Enter");
  await page.until(`document.querySelector("#main")?.hidden === false`);
  await page.click("[data-view=nodes]");
  const expiry = new X509Certificate(read("prod/a/node.pem")).validToDate.toISOString().slice(0, 10);
  await page.until(`document.querySelector("#nodes").innerText.includes("${expiry}, in ")`);
}

async function test(name, authority, check) {
  const browser = browserTrusting(authority);
  try {
    await check(browser);
    console.log(`ok ${name}`);
  } catch (error) {
    process.exitCode = 1;
    console.log(`FAIL ${name}: ${error.message}`);
  } finally {
    await browser.stop();
  }
}

init("prod");
const node = spawn(program, ["serve", "-c", join(folder, "prod/a")], { stdio: "ignore" });
const ended = once(node, "exit");
try {
  await waitForCertificate();
  await test("a browser without the authority of init refuses the node", null, async (browser) => {
    assert.equal(await refusal(browser, "127.0.0.1"), "net::ERR_CERT_AUTHORITY_INVALID");
  });
  await test("a browser with the authority accepts the node's names, and no other", "prod/ca.pem", async (browser) => {
    for (const host of ["127.0.0.1", "localhost", "db.localhost"]) await logIn(browser, host);
    assert.equal(await refusal(browser, "other.localhost"), "net::ERR_CERT_COMMON_NAME_INVALID");
  });
  run(program, "init", "--renew", "--out", "prod");
  await waitForCertificate();
  await test("a browser accepts a renewed certificate", "prod/ca.pem", (browser) => logIn(browser, "db.localhost"));
} finally {
  node.kill("SIGKILL");
  await ended;
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
}
