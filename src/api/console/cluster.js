// The cluster as this node sees it: its voters, each database's copies on them, and what is wrong.

import { by, cells, el, list, mark, say, sayOrHide, show } from "./dom.js";
import { count, number } from "./words.js";

const LEVELS = { leader: "good", follower: "good", candidate: "busy", joining: "busy", behind: "warn", disputed: "bad", down: "bad" };
const MOST_DATABASES = 12;

/** No copy is well while its database has no confirmed `leader`. */
export function copyLevel({ state }, leader) {
  const level = LEVELS[state] ?? "warn";
  return level === "good" && !leader ? "warn" : level;
}

/** `cluster` is null at a node that is in none, or for a token that may not see it. */
export function showCluster(cluster) {
  show(by("cluster"), Boolean(cluster));
  if (!cluster) return;
  const { nodes, manager, problems } = cluster;
  const title = ({ name, answers, voter }) => `${name}${!answers ? " (down)" : !voter ? " (no voter)" : name === manager ? " (manager)" : ""}`;
  const heads = ["Database", "Epoch", "Acknowledge", ...nodes.map(title)];
  list(by("cluster-head"), [...heads.keys()], (i) => i, () => Object.assign(el("th"), { scope: "col" }), (head, i) => say(head, heads[i]));

  const databases = cluster.databases.toSorted((a, b) => Boolean(a.leader) - Boolean(b.leader)).slice(0, MOST_DATABASES);
  list(by("cluster-copies"), databases, ({ name }) => `${name} ${nodes.length}`, () => cells(heads.map(() => "")), (row, database) => {
    [database.name, number(database.epoch), database.degraded ? "disk (degraded)" : database.acknowledge].forEach((text, i) => say(row.cells[i], text));
    nodes.forEach(({ name }, i) => showCopy(row.cells[3 + i], database.members.find(({ node }) => node === name), database.leader));
  });
  const hidden = cluster.databases.length - databases.length;
  sayOrHide(by("cluster-more"), hidden ? `And ${number(hidden)} more: syncline cluster status URL --json` : "");
  list(by("cluster-problems"), problems.map(sentence), (text) => text, (text) => el("li", "event warn", text));
}

function showCopy(cell, copy, leader) {
  say(cell, !copy ? "no copy" : copy.version === null ? copy.state : `${copy.state} at ${number(copy.version)}`);
  mark(cell, "class", copy ? `tell ${copyLevel(copy, leader)}` : "");
}

function sentence({ databases, what, hint }) {
  const subject = databases.length > 3 ? count(databases.length, "database", "databases") : databases.join(", ");
  return `${subject && `${subject}: `}${what}. Next: ${hint.replaceAll("`", "")}`;
}
