// Both sides of a conflict: what a held transaction saw and wrote, beside the rows as they are now.

import { el, mark } from "./dom.js";
import { count } from "./words.js";

const ROWS_SHOWN = 20;
const CHARACTERS_SHOWN = 200;
const VERBS = { insert: "Insert into", update: "Update", delete: "Delete from" };

const same = (a, b) => a.type === b.type && a.value === b.value && a.base64 === b.base64;

/** A typed value as text. Texts are quoted, because "1" is not 1. */
function literal({ type, value, base64 }) {
  if (type === "null") return "NULL";
  if (type === "blob") return `blob of ${count(atob(base64).length, "byte", "bytes")}`;
  if (type !== "text") return String(value);
  return JSON.stringify(value.slice(0, CHARACTERS_SHOWN)) + (value.length > CHARACTERS_SHOWN ? "…" : "");
}

/** Whether both rows have the column, with different values. */
const differs = (a, b, column) => Boolean(a?.[column] && b?.[column]) && !same(a[column], b[column]);

/** How the row with this key differs from what the writer saw. */
function difference({ old, current }) {
  if (!old) return current ? ["A row with this key already exists."] : [];
  if (!current) return ["The row does not exist now."];
  const columns = Object.keys(old).filter((column) => differs(old, current, column));
  return columns.length ? [`The row now differs in ${columns.join(", ")}.`] : [];
}

/** Adds `findings` to each change: sentences about the current rows that are in its way. */
function withFindings(changes) {
  const written = new Set();
  return changes.map((change) => {
    const rows = [change.old, change.new].filter(Boolean);
    const keys = rows.map((row) => JSON.stringify([change.table, change.key.map((column) => row[column])]));
    // A later change of a row starts from the transaction's own values, which were never current.
    const isFirst = !written.has(keys[0]);
    for (const key of keys) written.add(key);
    const clashes = change.clashes.map(({ columns }) => `Another row has the same ${columns.join(", ")}.`);
    return { ...change, isFirst, findings: [...(isFirst ? difference(change) : []), ...clashes] };
  });
}

function heading(text, scope) {
  return Object.assign(el("th", "", text), { scope });
}

function cell({ row, isMarked }, column) {
  if (!row[column]) return el("td", "null", "no column");
  const text = literal(row[column]);
  return el("td", "", isMarked(column) ? el("mark", "", text) : text);
}

/** One change as a table, with a line for each column. */
function comparison({ table, op, old, new: held, current, clashes, isFirst, findings }) {
  const clashing = clashes.flatMap(({ columns }) => columns);
  const sides = [
    { title: "Its writer saw", row: old, isMarked: () => false },
    { title: "Held", row: held, isMarked: (column) => differs(old ?? current, held, column) || clashing.includes(column) },
    { title: "Now", row: current, isMarked: (column) => isFirst && differs(old ?? held, current, column) },
    ...clashes.map(({ columns, row }) => ({ title: "Other row", row, isMarked: (column) => columns.includes(column) })),
  ].filter(({ row }) => row);
  const columns = [...new Set(sides.flatMap(({ row }) => Object.keys(row)))];
  const head = el("tr", "", heading("Column", "col"), ...sides.map(({ title }) => heading(title, "col")));
  const body = columns.map((column) => el("tr", "", heading(column, "row"), ...sides.map((side) => cell(side, column))));
  const title = `${VERBS[op]} ${table}`;
  const box = el("div", "scroll", el("table", "grid", el("thead", "", head), el("tbody", "", ...body)));
  mark(box, "tabindex", 0);
  mark(box, "role", "region");
  mark(box, "aria-label", title);
  return el("div", "sides", el("p", "", el("strong", "", `${title}. `), findings.join(" ")), box);
}

/** The changes that meet other rows than their writer saw. */
export const contested = (changes = []) => withFindings(changes).filter(({ findings }) => findings.length);

/** A table for each contested change. */
export function bothSides(changes) {
  const all = contested(changes);
  const tables = all.slice(0, ROWS_SHOWN).map(comparison);
  const omitted = all.length - tables.length;
  return omitted ? [...tables, el("p", "hint", `${count(omitted, "more row differs", "more rows differ")}.`)] : tables;
}
