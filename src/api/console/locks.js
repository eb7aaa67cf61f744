// Held locks and the prepared transaction, each with a button that ends it.

import { of } from "./api.js";
import { by, show, showRows } from "./dom.js";
import { decision } from "./held.js";
import { span } from "./words.js";

const LISTED = 100;

export function showLocks({ name, locks = [], prepared }) {
  show(by("locks-card"), locks.length > 0 || Boolean(prepared));
  const row = (it) => [it.token, it.name, it.owner, span(it.age_ms), it.expires_in_ms === null ? "" : span(it.expires_in_ms)];
  showRows("locks", locks.slice(0, LISTED).map(row), ([token, lock, owner]) => [
    decision("End lock", `${owner} loses ${lock}, and its writes are refused from then on.`,
      "locks-result", of(name, `locks/${encodeURIComponent(lock)}/end?token=${token}`), {}),
  ]);
  const waiting = prepared ? [[`${name} ${prepared.id}`, String(prepared.id), prepared.decider, span(prepared.age_ms)]] : [];
  showRows("prepared", waiting, ([, id, decider]) => ["Commit", "Abort"].map((label) =>
    decision(label, `If ${decider} answers, its decision counts. Otherwise yours does, for ${name} alone, and the two may disagree.`,
      "locks-result", of(name, `transactions/${id}/end`), { commit: label === "Commit" })));
}
