// The details below the list of nodes: the cluster's copies, the queue, a mirror's file, and repairs.

import { addressOf } from "./address.js";
import { by, heading, redraw, say, sayOrHide, show, showNotes, showRows } from "./dom.js";
import { REPAIRS } from "./events.js";
import { ago, bytes, count, number, span } from "./format.js";
import { commandOf, memberState } from "./topology.js";

const MAX_DATABASES = 12;

function copyCell(database, { name }) {
  const member = database.members.find(({ node }) => node === name);
  if (!member) return "no copy";
  const [level, state] = memberState(member, database);
  return { level, text: name === database.leader ? `leader, ${state}` : state };
}

function showCluster({ cluster, name: chosen }) {
  show(by("cluster-card"), cluster?.databases.length);
  if (!cluster) return;
  const { nodes, problems } = cluster;
  const heads = ["Database", "A write waits for", ...nodes.map(({ name }) => name)];
  redraw(by("cluster-head"), heads, () => heads.map((text) => heading("col", text)));

  // Healthy tenants are only in the list of databases.
  const troubled = new Set(problems.flatMap(({ databases }) => databases));
  const rank = ({ name, leader }) => (name === chosen ? 0 : !leader ? 1 : troubled.has(name) ? 2 : 3);
  const relevant = cluster.databases.filter(({ name, placed }) => !placed || troubled.has(name) || name === chosen);
  const shown = relevant.toSorted((a, b) => rank(a) - rank(b)).slice(0, MAX_DATABASES);
  showRows("cluster-copies", shown.map((database) => {
    const { name, needed, degraded } = database;
    const waits = needed ? count(needed, "follower") : { text: "the leader only", level: degraded ? "warn" : "" };
    return { key: `${name} ${heads}`, cells: [{ text: name, href: addressOf("overview", name) }, waits, ...nodes.map((node) => copyCell(database, node))] };
  }));
  sayOrHide(by("cluster-more"), cluster.placed.databases || relevant.length > shown.length ? "The view Databases lists all the others." : "");
}

function showQueue(queue) {
  show(by("queue-card"), queue);
  if (!queue) return;
  const { url, problem, unpublished, unread, rereads, resends, warnings } = queue;
  const waiting = unpublished ? `${count(unpublished.commits, "commit waits", "commits wait")} to be published`
    : `${queue.unread_unknown ? "an unknown number of records waits" : count(unread, "record waits", "records wait")} to be read`;
  showNotes("queue-notes", [
    `\`${url}\`: ${waiting}.`,
    problem && { text: problem, level: "bad" },
    rereads + resends > 0 && `To fill gaps, the queue was read again ${count(rereads, "time")}, and commits were sent again ${count(resends, "time")}.`,
    ...warnings.map((text) => ({ text: `Warning: ${text}.`, level: "warn" })),
  ]);
}

function mirrorNotes({ source, lag_ms, scans, wal_bytes, excluded, lease_error, large_values }) {
  const lag = lag_ms === null ? "has not caught up since its start" : `is at most ${span(Math.max(lag_ms, 1))} behind`;
  const wholeReads = Object.values(scans).reduce((sum, times) => sum + times, 0);
  const large = large_values.map(({ table, updates, bytes: size }) => `${table} (${count(updates, "time")}, ${bytes(size)})`);
  return [
    `This node mirrors \`${source}\`, and ${lag}. The file's WAL takes ${bytes(wal_bytes)}.`,
    `Since its start, the mirror has read the whole file ${count(wholeReads, "time")}.`,
    lease_error && `The mirror keeps the file open, because it cannot take a file lease: ${lease_error}.`,
    large.length && `Large values were stored again in ${large.join(", ")}. Raise \`mirror.every\` to store them less often.`,
    excluded.length && `These tables are excluded: ${excluded.join(", ")}.`,
  ];
}

function applicationNotes({ application: { node, is_running, starts, holds, held_ms }, isKnown }) {
  if (!node) return [{ text: "No leader reports that it runs the command.", level: "bad" }];
  if (!isKnown) return [`This node passes requests on to the command at ${node}.`];
  if (!is_running) return [{ text: `The command is to run at ${node}, but accepts no connections yet.`, level: "warn" }];
  return [
    `The command runs at ${node}, which has started it ${count(starts, "time")}.`,
    holds ? `Its answers have waited for replication ${count(holds, "time")}, lately for ${span(held_ms)}.` : "No answer has had to wait.",
  ];
}

function showMirror(seen) {
  const { mirror, inexact = [] } = seen.database ?? {};
  const command = commandOf(seen);
  show(by("mirror-card"), command || mirror || inexact.length);
  showNotes("mirror-notes", [...(command ? applicationNotes(command) : []), ...(mirror ? mirrorNotes(mirror) : [])]);
  showRows("inexact", inexact.map(({ name, reason }) => ({ key: `${name} ${reason}`, cells: [name, reason] })));
}

/** The node also counts applying new commits as a repair, but that is ordinary replication. */
function showRepairs({ name, healed, healed_at }, now) {
  const done = Object.keys(REPAIRS).filter((repair) => healed[repair] > 0);
  say(by("repairs-hint"), done.length ? "Since this node started:" : `This copy of ${name} has needed no repair since the node started.`);
  showRows("repairs", done.map((repair) => ({ key: repair, cells: [REPAIRS[repair], number(healed[repair]), healed_at[repair] ? ago(healed_at[repair], now) : ""] })));
}

export function showReplication(seen) {
  const { database, now } = seen;
  showCluster(seen);
  showQueue(database?.queue);
  showMirror(seen);
  show(by("repairs-card"), database);
  if (database) showRepairs(database, now);
}
