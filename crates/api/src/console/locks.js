// Held locks and the prepared transaction, each with a button that ends it.

import { decision, tell } from "./actions.js";
import { of } from "./api.js";
import { by, say, show, showRows } from "./dom.js";
import { span } from "./format.js";

const MAX_LOCKS = 100;

function lockRow(database, { token, name, owner, age_ms, expires_in_ms }) {
  const end = () => decision({
    label: "End lock", text: `${owner} loses ${name}, and its writes are refused from then on.`, done: `The lock ${name} has ended.`,
    result: "locks-result", path: of(database, `locks/${encodeURIComponent(name)}/end?token=${token}`),
  });
  return { key: `${database} ${token}`, cells: [name, owner, span(age_ms), expires_in_ms === null ? "" : span(expires_in_ms)], buttons: () => [end()] };
}

function preparedRow(database, { id, decider, age_ms }) {
  const end = (label) => decision({
    label, text: `If ${decider} answers, its decision applies. Otherwise yours does, for ${database} alone, and the two may disagree.`,
    done: "The transaction has ended.", result: "locks-result", path: of(database, `transactions/${id}/end`), body: { commit: label === "Commit" },
  });
  return { key: `${database} ${id}`, cells: [String(id), decider, span(age_ms)], buttons: () => ["Commit", "Abort"].map(end) };
}

function draw({ database: { name, locks, prepared }, may }) {
  const allowed = (row) => (may("admin") ? row : { ...row, buttons: null });
  say(by("locks-title"), `Locks and prepared transactions in ${name}`);
  show(by("locks-none"), !locks.length && !prepared);
  showRows("locks", locks.slice(0, MAX_LOCKS).map((lock) => allowed(lockRow(name, lock))));
  showRows("prepared", prepared ? [allowed(preparedRow(name, prepared))] : []);
}

export const locks = { element: "view-locks", title: "Locks", needsCopy: true, draw, enter: () => tell("locks-result") };
