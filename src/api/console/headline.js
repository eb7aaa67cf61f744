// The top line. It is good only if the shown database, this node and the whole cluster have no problem.

import { subjectOf } from "./cluster.js";
import { by, mark, say, sayOrHide, show } from "./dom.js";
import { count } from "./words.js";

const SIGNS = { good: "✓", busy: "…", warn: "!", bad: "✗" };

/** This node's findings, in the form of a cluster's problems. */
function problemsOfNode({ health, databases, placed }) {
  const named = ({ name, health }) => health.findings.map((finding) => ({ ...finding, what: finding.what || finding.code, databases: [name] }));
  return [...health.findings.map((finding) => ({ ...finding, databases: [] })), ...[...databases, ...placed.unwell].flatMap(named)];
}

/** `own` is the verdict on the shown database, if there is one. Returns nothing if there is nothing to say. */
export function headline({ status, cluster, clusterError }, own) {
  if (own && own.level !== "good") return own;
  const [first, ...others] = cluster?.problems ?? problemsOfNode(status);
  if (first) {
    const more = others.length ? ` There ${others.length > 1 ? "are" : "is"} ${count(others.length, "more problem", "more problems")}.` : "";
    return { level: "warn", title: `${cluster ? "The cluster" : "This node"} needs attention`,
      text: `${subjectOf(first)}${first.what}.${more}`, todo: first.hint.replaceAll("`", "") };
  }
  // A token for one database may not see the cluster.
  if (clusterError && clusterError.status !== 403) {
    return { level: "warn", title: "The state of the cluster is unknown", text: `${clusterError.message}.`, todo: "syncline cluster status URL" };
  }
  if (cluster?.unchecked.length) {
    return { level: "busy", title: "No problem is known", text: `Nodes of an older version do not report their findings: ${cluster.unchecked.join(", ")}.`,
      todo: "Run syncline status at those nodes, and finish the upgrade." };
  }
  return own ?? (cluster && { level: "good", title: "All is well", text: "No node of the cluster reports a problem." });
}

/** `note` is the node's own sentence on the shown database. */
export function showHeadline(line, note) {
  show(by("verdict"), Boolean(line));
  if (!line) return;
  const { level, title, text, todo } = line;
  mark(by("verdict"), "data-level", level);
  say(by("verdict-sign"), SIGNS[level]);
  say(by("verdict-title"), title);
  say(by("verdict-text"), text);
  sayOrHide(by("verdict-note"), note && !text.toLowerCase().includes(note.toLowerCase()) ? `The node says: ${note}` : "");
  sayOrHide(by("verdict-do"), todo && `What to do: ${todo}`);
}
