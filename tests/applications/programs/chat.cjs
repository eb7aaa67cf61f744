// A chat on better-sqlite3, with the file `app.db`: node chat.cjs PORT RELEASE
//
// It migrates at its start, and announces each message as a server-sent event.
const { createServer } = require("node:http");
const { json } = require("node:stream/consumers");
const Database = require("better-sqlite3");

const [port, release] = process.argv.slice(2).map(Number);
const migrations = [
  "CREATE TABLE messages (id INTEGER PRIMARY KEY, name TEXT)",
  `CREATE TABLE rooms (id INTEGER PRIMARY KEY, title TEXT NOT NULL);
   INSERT INTO rooms VALUES (1, 'lobby');
   CREATE TABLE rebuilt (
     id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL, room INTEGER NOT NULL DEFAULT 1 REFERENCES rooms
   ) STRICT;
   INSERT INTO rebuilt (id, name) SELECT id, name FROM messages;
   DROP TABLE messages;
   ALTER TABLE rebuilt RENAME TO messages;
   CREATE INDEX messages_by_room ON messages (room)`,
];

const db = new Database("app.db");
db.pragma("journal_mode = WAL");
db.transaction(() => {
  for (let version = db.pragma("user_version", { simple: true }); version < release; version++) {
    db.exec(migrations[version]);
    db.pragma(`user_version = ${version + 1}`);
  }
}).immediate();

// The name is not unique, so that a request that runs twice shows.
const insert = db.prepare("INSERT INTO messages (name) VALUES (?) RETURNING id, name");
const latest = db.prepare("SELECT name FROM messages ORDER BY id DESC LIMIT 10").pluck();
const since = db.prepare("SELECT id, name FROM messages WHERE id > ? ORDER BY id");
const listeners = new Set();

const announce = (listener, { id, name }) => listener.write(`id: ${id}\ndata: ${name}\n\n`);

createServer(async (request, response) => {
  if (request.url === "/events") {
    response.writeHead(200, { "Content-Type": "text/event-stream" }).flushHeaders();
    for (const message of since.all(Number(request.headers["last-event-id"] ?? 0))) announce(response, message);
    listeners.add(response);
    response.on("close", () => listeners.delete(response));
  } else if (request.method === "POST") {
    const message = insert.get((await json(request)).name);
    for (const listener of listeners) announce(listener, message);
    response.writeHead(201).end(JSON.stringify(message));
  } else {
    response.end(JSON.stringify(latest.all()));
  }
}).listen(port, "127.0.0.1");
