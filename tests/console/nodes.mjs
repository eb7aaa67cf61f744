// Nodes of the program under each preset, and what a client does with them.

import { execFileSync, spawn } from "node:child_process";
import { copyFileSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createSocket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const PATIENCE = 60_000;

/** These lie above the ports of the other tests, and below those that the system gives to outgoing connections. */
const FIRST_PORT = 31_200;
const PORTS = 1_500;
let portsTried = process.pid * 100;

/** A free port that no earlier call has returned. It stays free while its node restarts. */
export async function freePort() {
  for (let tries = 0; tries < PORTS; tries++) {
    const port = FIRST_PORT + (portsTried++ % PORTS);
    if (await isFree(port)) return port;
  }
  throw new Error("no port is free");
}

function isFree(port) {
  return new Promise((answer) => {
    const socket = createSocket().on("error", () => answer(false));
    socket.listen(port, "127.0.0.1", () => socket.close(() => answer(true)));
  });
}

/** Waits until `ask` gives something; that. */
export async function until(what, ask) {
  const end = Date.now() + PATIENCE;
  for (;;) {
    const value = await Promise.try(ask).catch(() => null);
    if (value) return value;
    if (Date.now() > end) throw new Error(`waited in vain until ${what}`);
    await sleep(30);
  }
}

async function json(url, body, token) {
  const headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) };
  const answer = await fetch(url, { method: body ? "POST" : "GET", headers, body: body && JSON.stringify(body) });
  if (!answer.ok) throw new Error(`${url}: ${answer.status} ${await answer.text()}`);
  return answer.json();
}

class Node {
  constructor(program, folder, name, database) {
    Object.assign(this, { program, name, database, folder: join(folder, name) });
    mkdirSync(this.folder);
  }

  async prepare() {
    const [listen, admin, peer] = [await freePort(), await freePort(), await freePort()];
    this.url = `http://127.0.0.1:${listen}`;
    this.admin = `http://127.0.0.1:${admin}`;
    writeFileSync(join(this.folder, "syncline.toml"), `
      [node]
      name = "${this.name}"
      data_dir = ${JSON.stringify(this.folder)}
      listen = "127.0.0.1:${listen}"
      admin_listen = "127.0.0.1:${admin}"
      peer_listen = "127.0.0.1:${peer}"
      [databases.main]
      default = true
      ${this.database}`);
    return this;
  }

  async start() {
    const log = openSync(join(this.folder, "log"), "a");
    const config = ["-c", join(this.folder, "syncline.toml")];
    const command = this.application ? ["run", ...config, ...this.application] : ["serve", ...config];
    this.child = spawn(this.program, command, { cwd: this.folder, stdio: ["pipe", log, log] });
    await until(`${this.name} serves`, async () => !("ready" in await json(`${this.url}/health`)));
  }

  /** Lets it drain, or kills it. */
  async stop(signal = "SIGTERM") {
    if (!this.child || this.child.exitCode !== null || this.child.signalCode) return;
    const ended = new Promise((over) => this.child.on("exit", over));
    this.child.kill(signal);
    await ended;
  }

  log() {
    return readFileSync(join(this.folder, "log"), "utf8");
  }

  async run(sql, ...args) {
    const values = args.map((value) => ({ type: "text", value }));
    const { results: [result] } = await json(`${this.url}/v2/pipeline`, { requests: [{ type: "execute", stmt: { sql, args: values } }, { type: "close" }] }, this.token);
    if (result.type !== "ok") throw new Error(`${sql}: ${result.error.message}`);
    return result.response.result;
  }

  async status() {
    return (await json(`${this.admin}/v1/status`, null, this.token)).databases[0];
  }

  async conflicts() {
    return (await json(`${this.admin}/v1/databases/main/conflicts`)).conflicts;
  }

  /** Creates a database at run time. */
  async create(name, body = {}) {
    const answer = await fetch(`${this.admin}/v1/databases/${name}`, { method: "PUT", headers: { "content-type": "application/json" }, body: JSON.stringify(body) });
    if (!answer.ok) throw new Error(`${name}: ${answer.status} ${await answer.text()}`);
  }

  post(path, body) {
    return json(`${this.admin}/v1/databases/main/${path}`, body, this.token);
  }
}

async function started(program, folder, name, settings) {
  const node = await new Node(program, folder, name, settings).prepare();
  await node.start();
  return node;
}

/** Stores a row for each request. It ends with its input, which closes when its node is killed. */
const APPLICATION = `
  const file = new (require("node:sqlite").DatabaseSync)("app.db", { timeout: 10000 });
  file.exec("CREATE TABLE IF NOT EXISTS visits (id INTEGER PRIMARY KEY)");
  const visit = (_, answer) => answer.end(String(file.prepare("INSERT INTO visits DEFAULT VALUES").run().lastInsertRowid));
  require("node:http").createServer(visit).listen(process.argv[1], "127.0.0.1");
  process.stdin.resume().on("end", () => process.exit());`;

async function publish(node) {
  const [port, own] = [await freePort(), await freePort()];
  node.published = `http://127.0.0.1:${port}`;
  node.application = ["--publish", `127.0.0.1:${port}:${own}`, "--", process.execPath, "-e", APPLICATION, String(own)];
}

/** A cluster of a, b and c, each with these settings below its database. A node in `voters` has no database. */
export async function startCluster(program, folder, { settings = "", voters = [], hasApplication = false, scopes } = {}) {
  const { auth = "", ...access } = scopes ? createTokens(program, folder, scopes) : {};
  const nodes = await Promise.all(["a", "b", "c"].map((name) => Object.assign(new Node(program, folder, name, settings + auth), access).prepare()));
  const cluster = `\n[cluster]\nlease = "5s"\nmembers = { ${nodes.map(({ name, url }) => `${name} = "${url}"`).join(", ")} }`;
  for (const node of nodes) {
    const file = join(node.folder, "syncline.toml");
    const config = readFileSync(file, "utf8");
    writeFileSync(file, (voters.includes(node.name) ? config.split("[databases")[0] : config) + cluster);
    if (hasApplication) await publish(node);
    await node.start();
  }
  return nodes;
}

/** A node in no cluster. */
export const startSingle = (program, folder, settings = "") => started(program, folder, "single", settings);

/** `scopes` has those of each token, by its name. Clients and nodes use the token `admin`. */
function createTokens(program, folder, scopes) {
  const file = join(folder, "tokens");
  const create = ([name, scope]) => [name, execFileSync(program, ["token", "create", name, "--scope", scope, "--file", file], { stdio: "pipe" }).toString().trim()];
  const tokens = Object.fromEntries(Object.entries(scopes).map(create));
  return { tokens, token: tokens.admin, auth: `\n[auth]\nmode = "tokens"\ntokens_file = ${JSON.stringify(file)}\nnode_token = "${tokens.admin}"` };
}

/** A node that requires tokens. */
export async function startGuarded(program, folder, scopes) {
  const { auth, ...access } = createTokens(program, folder, scopes);
  return Object.assign(await started(program, folder, "guarded", `[databases.secret]${auth}`), access);
}

/** Nodes that each follow the one before. The first follows `source`, or else leads. */
export async function startChain(program, folder, names, source) {
  const nodes = [];
  for (const name of names) {
    const before = nodes.at(-1) ?? source;
    nodes.push(await started(program, folder, name, `preset = "leader"\n ${before ? `follow = ["${before.url}"]` : `role = "leader"`}`));
  }
  return nodes;
}

/** A mirror of the SQLite file `source`, and its follower. */
export async function startMirror(program, folder, source) {
  const mirror = await started(program, folder, "mirror", `mirror.source = ${JSON.stringify(source)}`);
  return [mirror, await started(program, folder, "follower", `follow = ["${mirror.url}"]`)];
}

/** Writers whose stream is on the node `queue`. */
export function startWriters(program, folder, queue, names, merge = `"versions"`) {
  return Promise.all(names.map((name) => started(program, folder, name, `preset = "writers"\n queue = "${queue.url}"\n merge = ${merge}`)));
}

export function startFollowerOfWriter(program, folder, queue, writer) {
  const settings = `preset = "writers"\n queue = "${queue.url}"\n merge = { default = "versions", name = "${writer.name}" }\n role = "follower"\n follow = ["${writer.url}"]`;
  return started(program, folder, "follower", settings);
}

/** A leader and two destinations, joined by a queue on the node `queue`. */
export async function startRelay(program, folder, queue) {
  const relay = `preset = "relay"\n queue = "${queue.url}"`;
  const origin = await started(program, folder, "origin", relay);
  const destination = (name) => started(program, folder, name, `${relay}\n role = "follower"\n follow = ["${origin.url}"]`);
  return [origin, ...(await Promise.all(["paris", "tokyo"].map(destination)))];
}

/** A writer and a reader. */
export class Pair {
  static async start(program, folder) {
    const heal = `[databases.main.heal]\n check_every = "1s"`;
    const writer = await new Node(program, folder, "writer", `role = "writer"\n backing = "sqlite:main.db"\n ${heal}`).prepare();
    const reader = await new Node(program, folder, "reader", `role = "reader"\n working_copy = "memory"\n backing = ${JSON.stringify(`sqlite:${join(writer.folder, "main.db")}`)}\n ${heal}`).prepare();
    await writer.start();
    await reader.start();
    return Object.assign(new Pair(), { folder, writer, reader });
  }

  get backing() {
    return join(this.writer.folder, "main.db");
  }

  /** Puts the backing file back to what it was before `between` was written. */
  async restore(between) {
    await this.writer.stop();
    const backup = join(this.folder, "backup.db");
    copyFileSync(this.backing, backup);
    await this.writer.start();
    await between();
    await this.writer.stop();
    for (const end of ["", "-wal", "-shm"]) rmSync(this.backing + end, { force: true });
    copyFileSync(backup, this.backing);
    await this.writer.start();
  }
}

/** A client that writes and reads, a little at a time, until it is stopped. */
export function traffic(node) {
  let goes = true;
  const ended = (async () => {
    while (goes) {
      await node.run("INSERT INTO visits(place) VALUES (hex(randomblob(4)))").catch(() => {});
      await node.run("SELECT count(*) FROM visits").catch(() => {});
      await sleep(40);
    }
  })();
  return () => {
    goes = false;
    return ended;
  };
}
