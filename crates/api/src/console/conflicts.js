// The columns to which several writers have written different values, each version with a button that keeps it.

import { decision, describe } from "./actions.js";
import { Cached, ask, of } from "./api.js";
import { by, el, list, say, show } from "./dom.js";
import { count, dateAndTime } from "./format.js";
import { plainValue, showValue } from "./values.js";

const MAX_CONFLICTS = 50;
const REFRESH = 6000;

const open = new Cached();
const listed = ({ conflicts, expiring_conflicts = 0 }) => conflicts + expiring_conflicts;
const keyOf = (database) => `${database.name} ${listed(database)}`;

export async function loadConflicts(database) {
  if (listed(database)) await open.refresh(keyOf(database), REFRESH, () => ask(of(database.name, "conflicts"), { hasCells: true }));
}

/** A conflict keeps its id when its writers write again. */
async function ensureUnchanged(database, { id, versions }) {
  const now = await ask(of(database, `conflicts/${id}`), { hasCells: true }).catch((error) => (error.code === "CONFLICT_UNKNOWN" ? null : Promise.reject(error)));
  if (JSON.stringify(now?.versions) === JSON.stringify(versions)) return;
  open.expire();
  const reason = now ? "the versions have changed meanwhile. Choose again among the new ones" : "the conflict was resolved or overwritten meanwhile";
  throw new Error(`Nothing was changed, because ${reason}`);
}

function item(database, conflict, mayDecide) {
  const { id, table, key, column, versions } = conflict;
  const keyParts = () => key.flatMap((part, i) => [i ? ", " : "", ...showValue(plainValue(part), { isQuoted: true, title: `Key of ${table}` })]);
  const place = () => el("p", "entry-title", `${column} in row `, ...keyParts(), ` of ${table}`);
  const row = ({ writer, at, value }, i) => {
    const other = versions.at(i ? 0 : 1);
    const shown = () => el("p", "mono", ...showValue(plainValue(value), { other: other && plainValue(other.value), isQuoted: true, title: `${column} at ${writer}` }));
    const keep = decision({
      label: "Keep this value", text: `All writers get the value of ${writer}, also in any columns that are merged together with this one.`, content: () => [place(), shown()],
      done: `Kept the value of ${writer}.`, result: "conflicts-result", path: of(database, `conflicts/${id}/resolve`), body: { take: writer },
      recheck: () => ensureUnchanged(database, conflict),
    });
    keep.ariaLabel = `Keep this value, from ${writer}`;
    const origin = [writer, at && dateAndTime(at), i === 0 && "shown to clients"].filter(Boolean).join(", ");
    return el("div", "version", el("div", "", shown(), el("p", "hint", origin)), mayDecide ? keep : "");
  };
  return el("li", "", place(), ...versions.map(row));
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
