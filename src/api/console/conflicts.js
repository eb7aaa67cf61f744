// The columns to which several writers have written different values, each version with a button that keeps it.

import { decision, describe } from "./actions.js";
import { Cached, ask, of } from "./api.js";
import { by, el, heading, list, say, scrolling, show } from "./dom.js";
import { count, dateAndTime, shownValue } from "./format.js";

const MAX_CONFLICTS = 50;
const MAX_CHARACTERS = 200;
const REFRESH = 30_000;

const open = new Cached();
const keyOf = ({ name, writers }) => `${name} ${writers?.conflicts}`;

export async function loadConflicts(database) {
  if (database.writers?.conflicts) await open.refresh(keyOf(database), REFRESH, () => ask(of(database.name, "conflicts")));
}

/** Texts are quoted, because "1" is not 1. */
function literal(value) {
  if (typeof value !== "string") return shownValue(value)[1];
  return JSON.stringify(value.slice(0, MAX_CHARACTERS)) + (value.length > MAX_CHARACTERS ? "…" : "");
}

function item(database, { id, table, key, column, versions }) {
  const place = `${column} in row ${key.map(literal).join(", ")} of ${table}`;
  const row = ({ writer, at, value }, i) => {
    const keep = decision({
      label: "Keep this value", text: `At all writers, ${place} gets the value of ${writer}: ${literal(value)}.`,
      done: `Kept the value of ${writer}.`, result: "conflicts-result", path: of(database, `conflicts/${id}/resolve`), body: { take: writer },
    });
    keep.ariaLabel = `Keep this value, from ${writer}`;
    const cells = [literal(value), at ? dateAndTime(at) : "", i ? "" : "clients see this one", keep];
    return el("tr", "", heading("row", writer), ...cells.map((cell) => el("td", "", cell)));
  };
  const head = el("tr", "", ...["Writer", "Value", "Written", "", ""].map((title) => heading("col", title)));
  return el("li", "", el("p", "entry-title", place), scrolling(place, el("table", "versions", el("thead", "", head), el("tbody", "", ...versions.map(row)))));
}

export function showConflicts(database) {
  const { name, writers } = database;
  show(by("conflicts-card"), writers);
  if (!writers) return;
  const { value, error } = open.get(keyOf(database));
  const rest = writers.conflicts > MAX_CONFLICTS ? ` The first ${MAX_CONFLICTS} are shown.` : "";
  const hint = writers.conflicts ? `${count(writers.conflicts, "value has", "values have")} several versions, until you keep one.${rest}` : "No value has several versions.";
  say(by("conflicts-title"), `Conflicts in ${name}`);
  say(by("conflicts-hint"), error ? describe(error) : hint);
  const shown = value?.conflicts.slice(0, MAX_CONFLICTS) ?? [];
  list(by("conflicts"), shown, (conflict) => JSON.stringify([name, conflict]), (conflict) => item(name, conflict));
}
