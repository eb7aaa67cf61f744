// The cluster as this node sees it: its nodes, each database's copies on them, and what is wrong.

import { by, cells, el, list, mark, say, sayOrHide, show } from "./dom.js";
import { count, number } from "./words.js";

const LEVELS = { leader: "good", follower: "good", candidate: "busy", joining: "busy", behind: "warn", disputed: "bad", down: "bad" };
const MOST_DATABASES = 12;
const MOST_PROBLEMS = 20;

/** No copy is well while its database has no confirmed `leader`. */
export function copyLevel({ state }, leader) {
  if (state === "closed") return "";
  const level = LEVELS[state] ?? "warn";
  return level === "good" && !leader ? "warn" : level;
}

/** `cluster` is null at a node that is in none, or for a token that may not see it. `shown` names the page's database. */
export function showCluster(cluster, shown) {
  show(by("cluster"), Boolean(cluster));
  if (!cluster) return;
  const { nodes, manager, problems } = cluster;
  const heads = ["Database", "Epoch", "Acknowledge", ...nodes.map((node) => title(node, manager))];
  list(by("cluster-head"), [...heads.keys()], (i) => i, () => Object.assign(el("th"), { scope: "col" }), (head, i) => say(head, heads[i]));

  // Healthy databases that were created at run time are only in the list of databases.
  const troubled = new Set(problems.flatMap(({ databases }) => databases));
  const rank = ({ name, leader, closed }) => (!leader && !closed ? 0 : troubled.has(name) ? 1 : 2);
  const relevant = cluster.databases.filter(({ name, placed }) => !placed || troubled.has(name) || name === shown);
  const databases = relevant.toSorted((a, b) => rank(a) - rank(b)).slice(0, MOST_DATABASES);
  list(by("cluster-copies"), databases, ({ name }) => `${name} ${nodes.length}`, () => cells(heads.map(() => "")), (row, database) => {
    [database.name, number(database.epoch), database.degraded ? "disk (degraded)" : database.acknowledge].forEach((text, i) => say(row.cells[i], text));
    nodes.forEach(({ name }, i) => showCopy(row.cells[3 + i], database.members.find(({ node }) => node === name), database.leader));
  });
  sayOrHide(by("cluster-more"), relevant.length > databases.length ? "And more: syncline database list URL" : "");
  const sentences = problems.slice(0, MOST_PROBLEMS).map(sentence);
  if (problems.length > MOST_PROBLEMS) sentences.push(`And ${number(problems.length - MOST_PROBLEMS)} more: syncline cluster status URL --json`);
  list(by("cluster-problems"), sentences, (text) => text, (text) => el("li", "event warn", text));
}

function title({ name, zone, answers, voter, learner, drained, placed }, manager) {
  const role = !answers ? "down" : learner ? "no vote" : !voter ? "no voter" : name === manager && "manager";
  const notes = [zone, role, drained && (placed ? "draining" : "drained")].filter(Boolean);
  return notes.length ? `${name} (${notes.join(", ")})` : name;
}

function showCopy(cell, copy, leader) {
  say(cell, !copy ? "no copy" : copy.version === null ? copy.state : `${copy.state} at ${number(copy.version)}`);
  mark(cell, "class", copy ? `tell ${copyLevel(copy, leader)}` : "");
}

/** The databases that a problem concerns, as a prefix for its message. */
export function subjectOf({ databases, more = 0 }) {
  const subject = databases.length + more > 3 ? count(databases.length + more, "database", "databases") : databases.join(", ");
  return subject && `${subject}: `;
}

function sentence(problem) {
  return `${subjectOf(problem)}${problem.what}. Next: ${problem.hint.replaceAll("`", "")}`;
}
