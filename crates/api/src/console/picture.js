// Draws the topology as nested lists. The style sheet adds the lines, so the picture wraps like any text.

import { el, redraw } from "./dom.js";
import { count } from "./format.js";

/** Boxes side by side. The list of nodes has the rest. */
const MAX_CHILDREN = 4;
const URGENCY = { dead: 0, bad: 0, warn: 1, busy: 2 };

/** Leaves out the plainest of too many children. */
function shortened({ children, ...item }) {
  if (children.length <= MAX_CHILDREN) return { ...item, children: children.map(shortened) };
  const rank = (child) => (child.kind !== "node" || child.here ? -1 : URGENCY[child.level] ?? 3);
  const sorted = children.toSorted((a, b) => rank(a) - rank(b));
  const rest = sorted.slice(MAX_CHILDREN - 1);
  const troubled = rest.filter(({ level }) => level in URGENCY).length;
  const state = troubled ? `${troubled} with a problem` : "see Nodes";
  const more = { kind: "gap", name: count(rest.length, "more node"), role: "", level: troubled ? "warn" : "", state, children: [] };
  return { ...item, children: [...sorted.slice(0, MAX_CHILDREN - 1).map(shortened), more] };
}

function branch({ kind, name, role, level, state, here, children }) {
  const title = el("p", "box-title", el("strong", "box-name", name), " ", el("span", "box-role", here ? `${role}, this node` : role));
  const box = el("div", `box ${kind}${here ? " here" : ""}`, title, el("p", "box-state", state));
  const item = el("li", "", box, ...(children.length ? [el("ul", "", ...children.map(branch))] : []));
  item.dataset.level = level;
  return item;
}

export function drawPicture(parent, topology) {
  redraw(parent, topology ? shortened(topology) : null, (root) => [root ? el("ul", "", branch(root)) : el("p", "hint", "This node has nothing to show for this database.")]);
}
