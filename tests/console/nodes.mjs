// A writer and a reader of the program, what a client does with them, and a door with a token before one.

import { spawn } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { createServer as createSocket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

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
    const value = await Promise.resolve().then(ask).catch(() => null);
    if (value) return value;
    if (Date.now() > end) throw new Error(`waited in vain until ${what}`);
    await new Promise((next) => setTimeout(next, 30));
  }
}

async function json(url, body) {
  const answer = await fetch(url, body && { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) });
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
    this.child = spawn(this.program, ["serve", "-c", join(this.folder, "syncline.toml")], { stdio: ["ignore", log, log] });
    await until(`${this.name} serves`, async () => (await fetch(`${this.url}/health`)).ok && !("ready" in await json(`${this.url}/health`)));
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
    const { results: [result] } = await json(`${this.url}/v2/pipeline`, { requests: [{ type: "execute", stmt: { sql, args: values } }, { type: "close" }] });
    if (result.type !== "ok") throw new Error(`${sql}: ${result.error.message}`);
    return result.response.result;
  }

  async status() {
    return (await json(`${this.admin}/v1/status`)).databases[0];
  }

  /** Creates a database at run time. */
  async create(name, body = {}) {
    const answer = await fetch(`${this.admin}/v1/databases/${name}`, { method: "PUT", headers: { "content-type": "application/json" }, body: JSON.stringify(body) });
    if (!answer.ok) throw new Error(`${name}: ${answer.status} ${await answer.text()}`);
  }

  post(path, body) {
    return json(`${this.admin}/v1/databases/main/${path}`, body);
  }
}

/** A cluster in `folder`: a and b have the database, c only votes. */
export async function startCluster(program, folder) {
  const nodes = await Promise.all(["a", "b", "c"].map((name) => new Node(program, folder, name, "").prepare()));
  const cluster = `\n[cluster]\nlease = "3s"\nmembers = { ${nodes.map(({ name, url }) => `${name} = "${url}"`).join(", ")} }`;
  for (const node of nodes) {
    const file = join(node.folder, "syncline.toml");
    const config = readFileSync(file, "utf8");
    writeFileSync(file, (node.name === "c" ? config.split("[databases")[0] : config) + cluster);
    await node.start();
  }
  return nodes;
}

/** A node in no cluster. */
export async function startSingle(program, folder) {
  const node = await new Node(program, folder, "single", "").prepare();
  await node.start();
  return node;
}

/** A mirror of the SQLite file `source`. */
export async function startMirror(program, folder, source) {
  const node = await new Node(program, folder, "mirror", `mirror.source = ${JSON.stringify(source)}`).prepare();
  await node.start();
  return node;
}

/** Two of many writers, whose stream is on the node `queue`. */
export function startWriters(program, folder, queue) {
  return Promise.all(["east", "west"].map(async (name) => {
    const node = await new Node(program, folder, name, `preset = "writers"\n queue = "${queue.url}"\n merge = "versions"`).prepare();
    await node.start();
    return node;
  }));
}

/** A writer and a reader in a folder that goes with them. */
export class Pair {
  static async start(program) {
    const folder = mkdtempSync(join(tmpdir(), "syncline-console-nodes-"));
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

  async stop() {
    await this.reader.stop();
    await this.writer.stop();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** A client that writes, a little at a time, until it is stopped. */
export function traffic(node) {
  let goes = true;
  const ended = (async () => {
    while (goes) {
      await node.run("INSERT INTO visits(place) VALUES (hex(randomblob(4)))").catch(() => {});
      await new Promise((next) => setTimeout(next, 40));
    }
  })();
  return () => {
    goes = false;
    return ended;
  };
}

/** Stands before a node and refuses requests without a token: as a node with tokens does. */
export async function door(node, token) {
  const asked = [];
  const server = createServer((incoming, answer) => {
    const shown = incoming.headers.authorization;
    if (incoming.url.startsWith("/v1/")) asked.push(shown);
    if (incoming.url.startsWith("/v1/") && shown !== `Bearer ${token}`) {
      answer.writeHead(401, { "content-type": "application/json" });
      return answer.end(JSON.stringify({ error: { code: "AUTH_REQUIRED", message: "a token is needed here" } }));
    }
    const { host } = new URL(node.admin);
    const headers = { ...incoming.headers, host, connection: "close" };
    delete headers.origin;
    const passed = request(node.admin + incoming.url, { method: incoming.method, headers }, (got) => {
      answer.writeHead(got.statusCode, got.headers);
      got.pipe(answer);
    });
    passed.on("error", () => answer.destroy());
    incoming.pipe(passed);
  });
  await new Promise((ready) => server.listen(0, "127.0.0.1", ready));
  return { url: `http://127.0.0.1:${server.address().port}`, asked, close: () => server.close() };
}
