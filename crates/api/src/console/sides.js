// Both sides of a held write: what a held transaction saw and wrote, beside the rows as they are now.

import { el, heading, scrolling } from "./dom.js";
import { count } from "./format.js";

const ROWS_SHOWN = 20;
const CHARACTERS_SHOWN = 200;
const VERBS = { insert: "Insert into", update: "Update", delete: "Delete from" };

const same = (a, b) => a.type === b.type && a.value === b.value && a.base64 === b.base64;

/** A typed value as text. Texts are quoted, because "1" is not 1. */
function literal({ type, value, base64 }) {
  if (type === "null") return "NULL";
  if (type === "blob") return `blob of ${count(atob(base64).length, "byte")}`;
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

function cell({ row, isMarked }, column) {
  if (!row[column]) return el("td", "null", "no column");
  const text = literal(row[column]);
  return el("td", "", isMarked(column) ? el("mark", "", text) : text);
}

/** One change as a table, with a line for each column. */
function comparison({ table, op, old, new: held, current, clashes, isFirst, findings }) {
  const clashing = clashes.flatMap(({ columns }) => columns);
  const sides = [
    { title: "Before the write", row: old, isMarked: () => false },
    { title: "The held write", row: held, isMarked: (column) => differs(old ?? current, held, column) || clashing.includes(column) },
    { title: "The row now", row: current, isMarked: (column) => isFirst && differs(old ?? held, current, column) },
    ...clashes.map(({ columns, row }) => ({ title: "The row in its way", row, isMarked: (column) => columns.includes(column) })),
  ].filter(({ row }) => row);
  const columns = [...new Set(sides.flatMap(({ row }) => Object.keys(row)))];
  const head = el("tr", "", heading("col", "Column"), ...sides.map(({ title }) => heading("col", title)));
  const body = columns.map((column) => el("tr", "", heading("row", column), ...sides.map((side) => cell(side, column))));
  const title = `${VERBS[op]} ${table}`;
  const box = scrolling(title, el("table", "grid", el("thead", "", head), el("tbody", "", ...body)));
  return el("div", "sides", el("p", "", el("strong", "", `${title}. `), findings.join(" ")), box);
}

/** A table for each change, first for those that meet other rows than their writer saw. */
export function bothSides(changes) {
  const all = withFindings(changes).sort((a, b) => Boolean(b.findings.length) - Boolean(a.findings.length));
  const tables = all.slice(0, ROWS_SHOWN).map(comparison);
  const omitted = all.length - tables.length;
  return omitted ? [...tables, el("p", "hint", `And ${count(omitted, "more row")}.`)] : tables;
}
