// What a node says, in words: states with what to do about them, positions, times.

import { replicationVerdict } from "./followers.js";

const numbers = new Intl.NumberFormat("en");
const clock = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });

/** A number as people read it. Versions come as text: they may be larger than a number can hold. */
export const number = (n) => numbers.format(typeof n === "string" ? BigInt(n) : n);

/** One of them, or many. */
export const count = (n, one, many) => `${number(n)} ${n === 1 || n === "1" ? one : many}`;

/** How long, in the unit that fits. */
export function span(ms) {
  if (ms < 1) return `${Math.max(0, Math.round(ms * 1000))} µs`;
  if (ms < 1000) return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(ms < 10_000 ? 1 : 0)} s`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min`;
  return `${Math.floor(ms / 3_600_000)} h`;
}

/** How long ago. */
export function ago(at, now) {
  const ms = now - Date.parse(at);
  return ms < 1500 ? "just now" : `${span(Math.round(ms / 1000) * 1000)} ago`;
}

/** The time of day. */
export const time = (at) => clock.format(typeof at === "number" ? at : Date.parse(at));

/** A position, taken apart. */
export function place(position) {
  const [epoch, version, chain] = position.split(".");
  return { epoch, version, chain };
}

/** A reader that was not heard of for so long is away. */
export const AWAY_MS = 10_000;

const STATES = {
  loading: ["busy", "Loading its first copy", "This reader copies everything once, and answers from then on.",
    "Wait. Other nodes serve meanwhile."],
  healing: ["busy", "Healing", "This copy is catching up or being repaired, and serves its last state meanwhile.",
    "Nothing, unless it lasts. What it did shows below, under Healing."],
  stale: ["warn", "The backing database is unreachable", "Reads are answered from the local copy; writes are refused.",
    "See whether the backing database runs and can be reached from here. The node resumes automatically."],
  restored: ["bad", "The backing database was restored", "It lacks commits that this node knows of. Writing has stopped; reads continue.",
    "Decide which side is right: syncline resolve URL --database DB --keep node (or --keep backing)"],
  fenced: ["bad", "Another writer has taken over", "This node writes no more. What it had acknowledged from memory is held.",
    "Stop this process, or start it as a reader. Then look at what is held."],
  "disk-full": ["bad", "No space left", "A writer refuses writes, a reader gets staler; reads continue. Nothing acknowledged was lost.",
    "Make space on this node's disks. It resumes automatically."],
  "source-damaged": ["bad", "The source's rows do not match its recorded digest",
    "A reader keeps what it has and gets staler. A writer refuses writes unless it has an intact copy of its own.",
    "At the writer: syncline verify URL --database DB, then follow its hint"],
  failed: ["bad", "The storage failed", "Nothing more is acknowledged; the process is about to stop.",
    "Check the disk, then start the node again: that is safe."],
};

/** At a mirror, these states are about the application's file. */
const MIRROR_STATES = {
  loading: ["busy", "Waiting for the first copy", "This mirror reads the application's whole file once, and answers from then on.",
    "Wait. If the file is missing, start the application, or check mirror.source."],
  stale: ["warn", "The mirror is behind the application's file", "Reads are answered from the last state that was mirrored.",
    "Wait if it is reading the file, or else remove the cause. It resumes automatically."],
  restored: ["bad", "The application's file has lost many rows", "It may have been replaced. The copies keep the earlier state, and get no commits.",
    "If the file is right: syncline resolve URL --database DB --keep source. If not, syncline export gives the earlier state back."],
  "source-damaged": ["bad", "The application's file cannot be mirrored", "The copies keep the last state that was mirrored.",
    "Check the file with PRAGMA integrity_check. If it is lost, syncline export gives that state back."],
  "disk-full": ["bad", "No space left", "The mirror falls behind the application's file; reads continue.",
    "Make space on this node's disks. It resumes automatically."],
};

const GRADES = { degraded: "warn", "read-only": "bad", unavailable: "bad" };

/** Findings of the node's verdict that have no words of their own here. */
const TITLES = {
  "no-quorum": "Too few followers", "no-leader": "No leader is known", "disk-stalled": "The disk has stalled",
  "disk-low": "No space left", "node-away": "A node is missing",
  "writes-failing": "Every write fails", "history-refused": "A node has a conflicting history",
  held: "Writes are held", "rule-unmatched": "A merge rule has no column", "writer-expired": "A writer has expired",
  "rules-differ": "The writers' merge rules differ", orphans: "Rows have no parent",
  "source-written": "An application still writes at a former mirror",
  "no-tables": "The application's file has no table", "rows-vanished": "The application's file has lost most rows",
  "wal-grows": "The application's WAL grows", "source-differs": "A recount of the application's file differs",
};

/** How serious a state is. */
export const levelOf = (state) => (state === "ok" ? "good" : STATES[state]?.[0] ?? GRADES[state] ?? "bad");

/** How a database is doing: how serious, a title, what it means, what to do. A reader's `comparison` with its writer
 *  is the last one. The page never shows better news than the node's own verdict. */
export function verdict(database, now, comparison) {
  const worst = database.health?.findings[0];
  const told = () => ({ level: GRADES[worst.grade], title: TITLES[worst.code] ?? "This node needs attention",
    text: findingInWords(worst), todo: worst.hint.replaceAll("`", "") });
  if (worst?.code in TITLES && !database.health.needs_decision) return told();
  const found = inWords(database, now, comparison);
  return worst && found.level === "good" ? told() : { ...found, todo: withDatabase(found.todo, database.name) };
}

/** Puts a database's name into a command. It has only letters, digits and `_-.`, but may begin like an option. */
function withDatabase(todo, name) {
  return todo?.replace("--database DB", `--database${name.startsWith("-") ? "=" : " "}${name}`);
}

function findingInWords({ code, grade, what }) {
  // A node's name keeps its case.
  const text = code === "node-away" ? `Node ${what}.` : `${what[0]?.toUpperCase() ?? ""}${what.slice(1)}.`;
  return grade === "read-only" ? `${text} No write is acknowledged here.` : text;
}

function inWords(database, now, comparison) {
  if (database.prepared?.age_ms > 10_000) {
    return { level: "bad", title: "Writes wait for a transaction", text: `${database.prepared.decider} has to decide it, and gives no answer.`,
      todo: "Bring that database back, or end the transaction, below." };
  }
  const known = (database.mirror && MIRROR_STATES[database.state]) || STATES[database.state];
  const replicated = database.replication && replicationVerdict(database, AWAY_MS);
  if (known && !replicated) {
    const [level, title, text, todo] = known;
    return { level, title, text, todo };
  }
  return replicated ?? (database.role === "writer" ? ofWriter(database, now) : ofReader(database, comparison));
}

/** All is well, but an operator has to decide. */
function ofWriter({ readers }, now) {
  const named = (list) => list.map((reader) => reader.node).join(", ");
  const apart = readers.filter((reader) => reader.agrees === false);
  if (apart.length) {
    return { level: "bad", title: `${named(apart)}: conflicting history`,
      text: "A reader reported a position that is not in this writer's history.",
      todo: "It rewinds by itself if it can. If this stays, look at its own console, and at what it holds." };
  }
  const lost = readers.filter((reader) => reader.lost);
  if (lost.length) {
    return { level: "warn", title: `${named(lost)} will copy everything`,
      text: "The log no longer has the commits that the reader needs.",
      todo: "Nothing. If it happens often, raise log.keep_size." };
  }
  const away = readers.filter((reader) => isAway(reader, now));
  if (away.length) {
    return { level: "warn", title: `${named(away)} ${away.length > 1 ? "are" : "is"} unreachable`,
      text: "The reader has not reported recently. Writing does not wait for it, and it catches up by itself.",
      todo: "See whether its process runs." };
  }
  const text = readers.length
    ? `This node writes. ${count(readers.length, "reader follows", "readers follow")} it with the same history.`
    : "This node writes. No reader has registered.";
  return { level: "good", title: "In step", text };
}

function ofReader({ mismatches }, comparison) {
  if (comparison?.code === "WRITER_UNAVAILABLE") {
    return { level: "warn", title: "The writer does not answer", text: "Reads continue, writes are refused.",
      todo: "See whether its process runs. If it does not come back, a reader can take its place: syncline promote URL --database DB" };
  }
  if (mismatches > 0) {
    return { level: "good", title: "In step",
      text: `This node follows the writer. Since its start a digest disagreed ${count(mismatches, "time", "times")}, and the copy was repaired.` };
  }
  return { level: "good", title: "In step", text: "This node follows the writer, and every digest agreed." };
}

/** Whether a reader was not heard of for long. */
export const isAway = (reader, now) => now - Date.parse(reader.seen) > AWAY_MS;

/** A follower may be silent for so long. Once the node itself has a complaint, the page is as strict as the node. */
export const followerSilence = ({ health }) => (health?.findings.length ? 3_000 : AWAY_MS);

/** The followers that this node leads. */
export const followersOf = ({ replication }) => (replication?.role === "leader" ? replication.followers : []);

/** The readers that are not among them. */
export const readersOf = (database) => database.readers.filter(({ node }) => !followersOf(database).some((one) => one.node === node));

/** The rungs of HEAL, in words. */
export const RUNGS = {
  incremental: "applied the missing commits",
  rewind: "undid what the source does not have",
  diff: "fetched the ranges that differ",
  full: "rebuilt the whole copy",
};

/** Why something is held, in words. */
export const REASONS = {
  undone: "undone: it was not in the source's history",
  fenced: "acknowledged from memory by a writer that was replaced",
  poison: "could not be applied",
  conflict: "lost a conflict",
};
