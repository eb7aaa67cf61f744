// A database's queue, and the datacenters behind it.

import { by, el, list, say, show, showRows } from "./dom.js";
import { AWAY_MS, count, number, span } from "./words.js";

const age = ({ ms }) => (ms === null ? "beyond the log" : span(ms));

export function showQueue({ queue }) {
  show(by("queue-card"), Boolean(queue));
  if (!queue) return;
  const { url, unpublished, unread, rereads, resends, warnings, destinations } = queue;
  const waiting = unpublished ? `${count(unpublished.commits, "commit", "commits")} unpublished (${age(unpublished)})`
    : `${queue.unread_unknown ? "an unknown number of records" : count(unread, "record", "records")} unread`;
  const healed = rereads + resends ? ` Healed ${count(rereads, "time", "times")} by reading again, ${count(resends, "time", "times")} by a resend.` : "";
  say(by("queue-hint"), `${url}: ${waiting}.${healed}`);
  list(by("queue-warnings"), warnings, (text) => text, (text) => el("li", "hint", `Warning: ${text}.`));
  showRows("destinations", destinations.map(({ node, applied, lag, unread, silent_ms }) => (
    [node, node, silent_ms > Math.max(AWAY_MS, queue.silent_after_ms) ? `silent for ${span(silent_ms)}` : "follows", number(applied), number(lag.commits), age(lag), number(unread)])));
}
