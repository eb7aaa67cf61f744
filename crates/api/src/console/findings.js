// Everything that is wrong, each with its next step and the view that resolves it. The verdict is the worst of them.
//
// The page never shows better news than the node: every finding of the node and of its cluster is here. The page adds
// what the node only displays, such as a silent reader or an open conflict.

import { count, dateAndTime, sentence, withFullStop } from "./format.js";
import { GRADES, TITLES, stateOf } from "./states.js";
import { commandOf, nodesIn, topologyOf } from "./topology.js";

const ORDER = ["bad", "warn", "busy"];

/** Where the console has a button, the next step names that button, and not the node's command. */
const OWN_STEPS = {
  held: "review the held writes, and replay or discard them.",
  prepared: "bring the deciding database back, or end the transaction.",
};

function viewOf(code) {
  if (["held", "fenced"].includes(code)) return "held";
  if (code === "prepared") return "data/locks";
  if (/backup|^displaced$|^restor(ing|e-|ed-)/.test(code)) return "backups";
  if (["source-damaged", "source-differs", "orphans"].includes(code)) return "data";
  return ["dropped-kept", "few-copies"].includes(code) ? "databases" : "nodes";
}

/** Fills in the placeholders of a command. For a finding of another node, only the cluster's commands work at this one. */
function filled(text, { database, isOfCluster }) {
  // A database's name may begin like an option.
  const option = `--database${database?.startsWith("-") ? "=" : " "}${database}`;
  const command = isOfCluster ? /(`syncline (?:cluster|database) [^`]*?)URL\b/g : /(`syncline [^`]*?)URL\b/g;
  return text.replace(command, (_, start) => start + location.origin).replace("--database DB", () => option);
}

/** `database` is missing for a finding about the whole node. */
function ofNode({ code, grade, what, hint }, database) {
  const state = stateOf(code, Boolean(database?.mirror));
  const text = what ? sentence(what) : state?.text ?? code;
  // A state's note often contains its own next step.
  const next = OWN_STEPS[code] ?? (hint || (what.includes("`") ? "" : state?.next ?? ""));
  return {
    code, text, next, level: state?.level ?? GRADES[grade], view: viewOf(code), database: database?.name,
    title: TITLES[code] ?? state?.title ?? "This node needs attention",
  };
}

function ofCluster({ code, grade, databases, more, what, hint }) {
  const all = databases.length + more;
  const names = all > 3 ? count(all, "database") : databases.join(", ");
  return {
    level: GRADES[grade], title: "The cluster needs attention", view: all > 1 ? "databases" : viewOf(code), isOfCluster: true,
    text: all > 1 ? `${names}: ${what}.` : sentence(what), database: all === 1 ? databases[0] : undefined,
    next: code === "held" && all <= 1 ? "review the held writes in that node's console." : hint,
  };
}

/** By role: what a silent node means, the next step, and the node's own findings that already say so. */
const SILENCE = {
  reader: ["Writes do not wait for it, and it catches up by itself.", "check that its process runs.", []],
  follower: ["It confirms no writes.", "start it. If it is gone for good, run `syncline cluster remove URL NAME`.", ["follower-away", "node-away", "no-quorum"]],
  destination: ["It catches up by itself when it returns.", "check that its process runs, and that it reaches the queue.", []],
  writer: ["Its newest writes may be missing here.", "check that its process runs, and that this node or the queue can reach it.", ["writer-expired"]],
  leader: ["Reads continue, and writes are refused.", "start it, or promote a follower with `syncline promote`.", ["no-leader", "loading"]],
};

/** A cluster replaces its leader by itself, and a promotion would only disturb that. */
const SILENCE_IN_CLUSTER = { ...SILENCE, leader: ["Writes wait for the next leader.", "wait. The cluster elects a leader by itself.", SILENCE.leader[2]] };

function ofOtherNodes(nodes, codes, silence) {
  const findings = [];
  for (const { name, role, level, state, here } of nodes) {
    if (here || !(role in silence) || !["dead", "bad", "warn"].includes(level)) continue;
    const [text, next, explainedBy] = silence[role];
    if (explainedBy.some((code) => codes.has(code))) continue;
    const subject = `The ${role} ${name}`;
    findings.push(level === "dead"
      ? { level: "warn", title: `${subject} is unreachable`, text: `${name} is unreachable. ${text}`, next: next.replace("NAME", () => name), view: "nodes" }
      : { level, title: `${subject} ${state}`, text: `${subject} ${state}.`, next: "it repairs itself if it can. If this lasts, open its console.", view: "nodes" });
  }
  return findings;
}

function ofStoredData({ name: database, conflicts, inexact, held }, codes) {
  const warning = (title, text, next, view) => ({ level: "warn", title, text, next, view, database });
  return [
    held > 0 && !codes.has("held") && warning(TITLES.held, `${count(held, "write is", "writes are")} held.`, OWN_STEPS.held, "held"),
    conflicts > 0 && warning("Writers have written different values",
      `${count(conflicts, "value has", "values have")} several versions.`, "choose the version to keep.", "held"),
    inexact.length > 0 && !codes.has("inexact") && warning("Not everything is mirrored exactly",
      `${count(inexact.length, "object differs", "objects differ")} from the application's file.`, "check that the copies do not need them.", "nodes"),
  ].filter(Boolean);
}

/** What the page adds for one of this node's databases. The nodes of a cluster are among the cluster's problems. */
function added(seen, database) {
  const codes = new Set(database.health.findings.map(({ code }) => code));
  const topology = database === seen.database ? seen.topology : topologyOf({ ...seen, database, name: database.name, comparison: undefined, peers: undefined });
  const nodes = nodesIn(topology).filter(({ name }) => !seen.cluster?.nodes.some((node) => node.name === name));
  const silence = Number.isInteger(database.replication?.needed) ? SILENCE_IN_CLUSTER : SILENCE;
  return [...ofOtherNodes(nodes, codes, silence), ...ofStoredData(database, codes)].map((finding) => ({ ...finding, database: database.name }));
}

/** A command that is still starting is no finding of its node, but its clients wait. */
function ofCommand(seen) {
  return seen.status.databases.flatMap((database) => {
    const { application, isKnown } = commandOf({ ...seen, database, name: database.name }) ?? {};
    if (!isKnown || application.is_running || !application.node) return [];
    const text = `The command at ${application.node} accepts no connections yet.`;
    return [{ level: "busy", title: "The application is not listening", text, next: "wait, or read that node's log.", view: "nodes", database: database.name }];
  });
}

/** A failover leaves its undone writes at the former leader, which may be the last node that the operator opens. */
function ofWritesHeldElsewhere({ peers = [], cluster, name: database }) {
  const holders = peers.slice(1).map(({ facts }) => facts).filter((facts) => facts?.copy?.undone > 0 && !cluster?.nodes.some(({ name }) => name === facts.name));
  return holders.map(({ name, copy }) => ({
    level: "warn", title: `Writes are held at ${name}`, text: `${count(copy.undone, "undone write is", "undone writes are")} held at ${name}.`,
    next: "review the held writes in that node's console.", view: "nodes", database,
  }));
}

/** What keeps the page from knowing that the cluster is well. A token for one database may not see the cluster. */
function doubts({ clusterError }) {
  if (!clusterError) return [];
  return [{ level: "warn", title: "The state of the cluster is unknown", text: sentence(clusterError.message), next: "open another node's console.", view: "nodes" }];
}

/** Why the page knows nothing of the chosen database. Nothing if it does. */
export function absenceOf({ name, database, isElsewhere, located: { value: entry, error } = {} }) {
  if (!name || database || isElsewhere) return undefined;
  const finding = (level, title, text, next = "", href = "#/databases") => ({ level, title, text, next, href, view: "databases" });
  if (error?.status === 403) {
    return finding("bad", `Your token has no access to ${name}`, `Your token has no scope for ${name}, whether or not that database exists.`, "check the name, or sign in with another token.");
  }
  if (error?.status < 429) return finding("bad", `There is no database ${name}`, `This node knows of no database ${name}.`, "check the name, including its case.");
  if (error) return finding("warn", `The state of ${name} is unknown`, sentence(error.message), "open another node's console.");
  if (!entry) return finding("busy", `Looking for ${name}`, `Looking for ${name}…`);
  if (entry.state === "dropped") {
    const text = `${name} was dropped at ${dateAndTime(entry.dropped_at)}, and is kept until ${dateAndTime(entry.kept_until)}.`;
    return finding("bad", `${name} was dropped`, text, "undrop it if you need it.", `#/databases?${new URLSearchParams({ dropped: true, search: name })}`);
  }
  const text = `This node serves no copy of ${name}, which is on ${entry.nodes.join(", ")}${entry.problem ? `: ${entry.problem}` : ""}.`;
  return finding(entry.problem ? "warn" : "busy", `This node has no copy of ${name}`, text, "open the console of a node that has a copy.");
}

/** The most serious first, and among equals those of the chosen database. */
export function findingsOf(seen) {
  const { status, cluster, database } = seen;
  const others = [...status.databases, ...status.placed.unwell].filter(({ name }) => name !== database?.name);
  const reported = [
    ...(database?.health.findings.map((finding) => [finding, database]) ?? []),
    ...status.health.findings.map((finding) => [finding]),
    // A cluster's problems include those.
    ...(cluster ? [] : others).flatMap((other) => other.health.findings.map((finding) => [finding, other])),
  ];
  // The node's summary of several databases does not say what is wrong with the chosen one.
  const isRepeated = ({ code, subject, node, databases }) => node === status.node && databases.every((name) => name === database?.name)
    && reported.some(([own]) => own.code === code && own.subject === subject && own.databases.length <= 1);
  const problems = cluster?.problems.filter((problem) => !isRepeated(problem)) ?? [];
  const isSaidByCluster = ({ code, subject }) => code === "node-away" && problems.some((problem) => [problem.subject, problem.node].includes(subject));
  const all = [
    ...[absenceOf(seen)].filter(Boolean),
    ...reported.filter(([finding]) => !isSaidByCluster(finding)).map((pair) => ofNode(...pair)),
    ...problems.map(ofCluster),
    ...[database, ...status.databases.filter((other) => other !== database)].filter(Boolean).flatMap((one) => added(seen, one)),
    ...ofWritesHeldElsewhere(seen),
    ...ofCommand(seen),
    ...doubts(seen),
  ];
  const complete = (finding) => ({ ...finding, text: filled(finding.text, finding), next: finding.next && withFullStop(filled(finding.next, finding)) });
  return all.map(complete).sort((a, b) => ORDER.indexOf(a.level) - ORDER.indexOf(b.level));
}
