// The columns to which several writers have written different values, each version with a button that keeps it.

import { decision, describe } from "./actions.js";
import { Cached, ask, of } from "./api.js";
import { by, el, list, say, show } from "./dom.js";
import { count, dateAndTime, shownValue } from "./format.js";

const MAX_CONFLICTS = 50;
const MAX_CHARACTERS = 200;
const REFRESH = 6000;

const open = new Cached();
const listed = ({ conflicts, expiring_conflicts = 0 }) => conflicts + expiring_conflicts;
const keyOf = (database) => `${database.name} ${listed(database)}`;

export async function loadConflicts(database) {
  if (listed(database)) await open.refresh(keyOf(database), REFRESH, () => ask(of(database.name, "conflicts")));
}

/** Texts are quoted, because "1" is not 1. */
function literal(value) {
  if (typeof value !== "string") return shownValue(value)[1];
  return JSON.stringify(value.slice(0, MAX_CHARACTERS)) + (value.length > MAX_CHARACTERS ? "…" : "");
}

/** A conflict keeps its id when its writers write again. */
async function ensureUnchanged(database, { id, versions }) {
  const now = await ask(of(database, `conflicts/${id}`)).catch((error) => (error.code === "CONFLICT_UNKNOWN" ? null : Promise.reject(error)));
  if (JSON.stringify(now?.versions) === JSON.stringify(versions)) return;
  open.expire();
  const reason = now ? "the versions have changed meanwhile. Choose again among the new ones" : "the conflict was resolved or overwritten meanwhile";
  throw new Error(`Nothing was changed, because ${reason}`);
}

function item(database, conflict, mayDecide) {
  const { id, table, key, column, versions } = conflict;
  const place = `${column} in row ${key.map(literal).join(", ")} of ${table}`;
  const row = ({ writer, at, value }, i) => {
    const keep = decision({
      label: "Keep this value", text: `At all writers, ${place} gets the value of ${writer}: ${literal(value)}.`,
      done: `Kept the value of ${writer}.`, result: "conflicts-result", path: of(database, `conflicts/${id}/resolve`), body: { take: writer },
      recheck: () => ensureUnchanged(database, conflict),
    });
    keep.ariaLabel = `Keep this value, from ${writer}`;
    const origin = [writer, at && dateAndTime(at), i === 0 && "shown to clients"].filter(Boolean).join(", ");
    return el("div", "version", el("div", "", el("p", "mono", literal(value)), el("p", "hint", origin)), mayDecide ? keep : "");
  };
  return el("li", "", el("p", "entry-title", place), ...versions.map(row));
}

export function showConflicts(database, mayDecide) {
  const { name, writers_digest, expiring_conflicts } = database;
  const conflicts = listed(database);
  show(by("conflicts-card"), writers_digest);
  if (!writers_digest) return;
  const { value, error } = open.get(keyOf(database));
  const rest = conflicts > MAX_CONFLICTS ? ` The first ${MAX_CONFLICTS} are shown.` : "";
  const expiry = expiring_conflicts ? " In a column without a merge rule, the other versions expire." : "";
  const hint = conflicts ? `${count(conflicts, "value has", "values have")} several versions, until you keep one.${expiry}${rest}` : "No value has several versions.";
  say(by("conflicts-title"), `Conflicts in ${name}`);
  say(by("conflicts-hint"), error ? describe(error) : hint);
  const shown = value?.conflicts.slice(0, MAX_CONFLICTS) ?? [];
  list(by("conflicts"), shown, (conflict) => JSON.stringify([name, conflict, mayDecide]), (conflict) => item(name, conflict, mayDecide));
}
