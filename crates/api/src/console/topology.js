// The nodes of the chosen database as a tree, under every preset. The picture, the list of nodes and the findings use it.
//
//   readers    writer ── backing database ── readers
//   leader     leader ── followers                       a mirror has the application's file before its leader
//   relay      leader ── queue ── destinations
//   writers    writer ── queue ── other writers
//
// An item is { kind, name, role, level, state, children }. Only the kind "node" is a process of Syncline. The level
// "dead" means that a node is known to be silent, and "" that this node cannot know.

import { ago, count, number, span, versionOf } from "./format.js";
import { stateOf } from "./states.js";

const SILENT_MS = 10_000;
/** Once the node has a finding of its own, the page is as strict as the node. */
const SILENT_WITH_FINDING_MS = 3000;
/** A follower that has not heard from its leader for longer, such as one that pulls, does not know whether it lacks commits. */
const FRESH_MS = 3000;

const node = (name, role, level, state, more) => ({ kind: "node", name, role, level, state, children: [], ...more });
const thing = (kind, name, role, level, state, children) => ({ kind, name, role, level, state, children });
const hostOf = (url) => url.replace(/^\w+:\/\//, "");

/** A copy that lacks no commit is up to date. Ordinary lag is no problem, so it keeps the level. */
const lag = (commits, ms) => (commits > 0 ? `${count(commits, "commit")} behind${ms ? ` (${span(ms)})` : ""}` : "up to date");

function thisNode({ status, database }, role) {
  const { level, name } = stateOf(database.state, Boolean(database.mirror)) ?? { level: "bad", name: database.state };
  let state = name;
  if (database.state === "ok" && database.role === "reader") {
    const behind = Number(BigInt(database.source_version) - BigInt(versionOf(database.position)));
    state = behind <= 0 && database.stale_ms > FRESH_MS ? `was up to date ${span(database.stale_ms)} ago` : lag(behind, database.stale_ms);
  } else if (database.writers?.unconfirmed) {
    state = `${count(database.writers.unconfirmed, "write")} unconfirmed`;
  } else if (database.state === "ok") {
    state = `at version ${number(versionOf(database.position))}`;
  }
  return node(status.node, role, level, state, { here: true });
}

function follower({ node: name, url, counts, confirmed, behind, silent_ms }, { health }) {
  const item = (level, state) => node(name, "follower", level, state, { address: url });
  if (silent_ms === null) return item("dead", "has not answered");
  if (silent_ms > (health.findings.length ? SILENT_WITH_FINDING_MS : SILENT_MS)) return item("dead", `silent for ${span(silent_ms)}`);
  if (!counts) return item("busy", "joining");
  return confirmed === null ? item("warn", "has confirmed nothing") : item("good", lag(behind));
}

function reader({ node: name, seen, behind, agrees, lost }, now) {
  if (agrees === false) return node(name, "reader", "bad", "has a conflicting history");
  if (now - Date.parse(seen) > SILENT_MS) return node(name, "reader", "dead", `last seen ${ago(seen, now)}`);
  return lost ? node(name, "reader", "warn", "must copy everything again") : node(name, "reader", "good", lag(behind));
}

function destination({ node: name, lag: { commits, ms }, silent_ms }, { silent_after_ms }) {
  if (silent_ms > Math.max(SILENT_MS, silent_after_ms)) return node(name, "destination", "dead", `silent for ${span(silent_ms)}`);
  return node(name, "destination", "good", lag(commits, ms));
}

function otherWriter({ writer, state, merged, unconfirmed }, own) {
  const behind = own.merged - merged;
  const merging = behind > 0 ? `${count(behind, "transaction")} behind` : unconfirmed ? `${count(unconfirmed, "write")} unconfirmed` : "merging";
  const states = {
    equal: ["good", "has the same rows"], agrees: ["good", merging], unknown: ["busy", "not compared yet"],
    differs: ["bad", "has other rows"], silent: ["dead", "silent"], expired: ["dead", "expired"],
  };
  return node(writer, "writer", ...(states[state] ?? ["", state]));
}

function queue({ url, problem, unpublished, unread }, children) {
  const waiting = unpublished?.commits ? `${count(unpublished.commits, "commit")} to publish` : unread ? `${count(unread, "record")} to read` : "nothing waits";
  return thing("queue", "queue", hostOf(url), problem ? "bad" : "good", problem ? "not usable" : waiting, children);
}

function backing({ state }, children) {
  const trouble = { stale: "unreachable", restored: "restored", "source-damaged": "damaged" }[state];
  return thing("store", "backing database", "", trouble ? "bad" : "good", trouble ?? "reachable", children);
}

/** What only the leader knows: its queue with the nodes behind it, and the readers that are not among `known`. */
function behindLeader({ database, now }, known) {
  const others = database.writers?.others.filter(({ state }) => state !== "removed") ?? [];
  const viaQueue = [
    ...others.map((other) => otherWriter(other, database.writers)),
    ...(database.queue?.destinations ?? []).map((one) => destination(one, database.queue)),
  ];
  const names = new Set([...known, ...viaQueue].map(({ name }) => name));
  const readers = database.readers.filter((one) => !names.has(one.node)).map((one) => reader(one, now));
  const direct = database.replication ? readers : [backing(database, readers)];
  return [...direct, ...(database.queue ? [queue(database.queue, viaQueue)] : [])];
}

/** Only a writer hears from the other writers, and its followers do not. */
const unseenWriters = (database, writer) => (database?.writers_digest ? [thing("gap", "other writers", "", "", `shown at ${writer}`, [])] : []);

function withFile({ mirror, state }, leader) {
  if (!mirror) return leader;
  const text = mirror.lag_ms === null ? "not read yet" : `mirrored within ${span(Math.max(mirror.lag_ms, 1))}`;
  return thing("file", mirror.source.split("/").pop(), "source file", stateOf(state, true)?.level ?? "bad", text, [leader]);
}

/** The application behind a published port. Without the cluster's status, a follower knows only who leads. */
export function commandOf({ cluster, database, name }) {
  const reported = cluster?.databases.find((one) => one.name === name)?.application;
  const application = reported ?? database?.application;
  return application && { application, isKnown: Boolean(reported) || database.role === "writer" };
}

/** The application takes the place of its main file, which only the leader knows. */
function withSource(seen, leader) {
  const command = commandOf(seen);
  if (!command?.isKnown) return leader.here && seen.database ? withFile(seen.database, leader) : leader;
  const { node: at, is_running, holds, held_ms } = command.application;
  const waits = holds ? `answers wait ${span(held_ms)}` : "no answer has waited";
  const state = is_running ? ["good", waits] : at ? ["warn", "not listening"] : ["bad", "not running"];
  return thing("file", "application", at ? `at ${at}` : "", ...state, [leader]);
}

const copyOf = (name, { peers }) => peers?.find(({ facts }) => facts?.name === name)?.facts.copy;

/** Puts each node below the one from which it gets its commits, and returns the items that remain below the leader.
 *  Only a node itself knows its source, so the others' sources are in `peers`. */
function chained(items, seen) {
  const sourceOf = ({ name, here }) => {
    const source = copyOf(name, seen)?.source;
    return items.find((other) => (source ? copyOf(other.name, seen)?.member === source : here && other.address && other.address === seen.database?.replication?.source));
  };
  // Nodes answer at different moments, so their answers may form a loop.
  const reaches = (item, wanted) => item === wanted || item.children.some((child) => reaches(child, wanted));
  const direct = [];
  for (const item of items) {
    const source = sourceOf(item);
    (source && !reaches(item, source) ? source.children : direct).push(item);
  }
  return direct;
}

function ofLeader(seen) {
  const { database } = seen;
  const role = database.mirror ? "mirror" : database.replication && !database.writers ? "leader" : "writer";
  const followers = database.replication?.followers.map((one) => follower(one, database)) ?? [];
  return withSource(seen, { ...thisNode(seen, role), children: chained([...followers, ...behindLeader(seen, followers)], seen) });
}

function ofFollower(seen) {
  const { database, comparison, status } = seen;
  const { replication, writer: address } = database;
  const isQueued = replication?.ship === "queue";
  const name = replication?.leader ?? (address ? hostOf(address) : "not found");
  const role = replication && !database.writers_digest ? "leader" : "writer";
  const source = (level, state, children) => node(name, role, level, state, { address, children: [...children, ...unseenWriters(database, name)] });
  const version = `at version ${number(database.source_version)}${database.stale_ms > FRESH_MS ? `, ${span(database.stale_ms)} ago` : ""}`;
  if (isQueued) {
    const heard = database.state === "ok" ? ["good", version] : database.queue.problem ? ["", "not known here"] : ["dead", "silent"];
    return source(...heard, [queue(database.queue, [thisNode(seen, "destination")])]);
  }
  const isCutOff = replication && (database.state === "stale" || !replication.source);
  const heard = isCutOff || comparison?.code === "WRITER_UNAVAILABLE" ? ["dead", "does not answer"] : ["good", version];
  if (!replication) return source(...heard, [backing(database, [thisNode(seen, "reader")])]);
  const siblings = replication.followers.filter((one) => one.node !== status.node && one.node !== name);
  const others = siblings.map((one) => node(one.node, "follower", "", `shown at ${name}`, { address: one.url }));
  // A read replica is in no list of followers, but may be this node's source.
  const relay = seen.peers?.find(({ facts }) => facts?.copy?.member && facts.copy.member === copyOf(status.node, seen)?.source)?.facts;
  if (relay && ![name, ...others.map((other) => other.name)].includes(relay.name)) others.push(node(relay.name, "follower", "", `shown at ${name}`, { address: relay.address }));
  return source(...heard, chained([thisNode(seen, "follower"), ...others], seen));
}

const MEMBER_STATES = {
  candidate: ["busy", "becoming the leader"], joining: ["busy", "joining"], leaving: ["busy", "leaving"], closed: ["good", "idle"],
  behind: ["warn", "catching up"], disputed: ["bad", "has a conflicting history"], full: ["bad", "disk full"],
  stalled: ["bad", "disk stalled"], failed: ["bad", "its copy does not open"], down: ["dead", "down"],
};

/** The level and the state of a copy in a cluster. No copy is well while its database has no leader. */
export function memberState({ node: name, state, version }, { leader, members, closed }) {
  if (state in MEMBER_STATES && (leader || !closed || state !== "closed")) return MEMBER_STATES[state];
  if (!leader) return ["warn", "waits for a leader"];
  if (version === null) return ["warn", "did not answer just now"];
  const head = members.find((member) => member.node === leader)?.version ?? version;
  return ["good", name === leader ? `at version ${number(version)}` : lag(head - version)];
}

/** A node of the cluster that has no copy of the chosen database. */
export function bystander({ name, url, answers, voter }, { node: own }) {
  const [level, state] = answers ? ["good", "up"] : ["dead", "down"];
  return node(name, voter ? "voter, no copy" : "no copy", level, state, { address: url, here: name === own });
}

function ofCluster(seen, managed) {
  const { cluster, database, status } = seen;
  const members = managed.members.map((member) => {
    const role = member.node !== managed.leader ? "follower" : database?.writers_digest ? "writer" : "leader";
    return node(member.node, role, ...memberState(member, managed), { here: member.node === status.node });
  });
  const leader = members.find(({ name }) => name === managed.leader) ?? thing("gap", "no leader", "", "bad", "writes fail", []);
  const hasCopy = ({ name }) => members.some((member) => member.name === name);
  // A tenant is on a few nodes of a cluster that may have many.
  const others = managed.placed ? [] : cluster.nodes.filter((one) => !hasCopy(one)).map((one) => bystander(one, cluster));
  const extra = leader.here && database?.role === "writer" ? behindLeader(seen, members) : unseenWriters(database, leader.name);
  leader.children = [...members.filter((member) => member !== leader), ...others, ...extra];
  return withSource(seen, leader);
}

/** Returns nothing at a node without a database and without a cluster. */
export function topologyOf(seen) {
  const { cluster, database, name } = seen;
  const managed = cluster?.databases.find((one) => one.name === name);
  if (managed) return ofCluster(seen, managed);
  if (database) return database.role === "writer" ? ofLeader(seen) : ofFollower(seen);
  return cluster && thing("gap", "cluster", "", "", "", cluster.nodes.map((one) => bystander(one, cluster)));
}

export function nodesIn(item) {
  return item ? [...(item.kind === "node" ? [item] : []), ...item.children.flatMap(nodesIn)] : [];
}
