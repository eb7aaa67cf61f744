// Both sides of a held write: what a held transaction saw and wrote, beside the rows as they are now and after a replay.

import { button, el, heading, scrolling } from "./dom.js";
import { count } from "./format.js";
import { showValue, typedValue } from "./values.js";

const PAGE = 20;
const VERBS = { insert: "Insert into", update: "Update", delete: "Delete from" };

const same = (a, b) => a.type === b.type && a.value === b.value && a.base64 === b.base64;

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

/** A side is marked where it differs from `base`, and in its `clashing` columns. */
function cell({ title, row, base, clashing = [] }, column) {
  if (!row[column]) return el("td", "null", "no column");
  const other = differs(base, row, column) ? typedValue(base[column]) : undefined;
  const parts = showValue(typedValue(row[column]), { other, isQuoted: true, title: `${title}: ${column}` });
  return el("td", other || clashing.includes(column) ? "differs" : "", ...parts);
}

/** One change as a table, with a line for each column. */
function comparison({ table, op, old, new: held, current, result, clashes, isFirst, findings }) {
  const sides = [
    { title: "Before the write", row: old },
    { title: "The held write", row: held, base: old ?? current, clashing: clashes.flatMap(({ columns }) => columns) },
    { title: "The row now", row: current, base: isFirst ? old ?? held : null },
    ...clashes.map(({ columns, row }) => ({ title: "The row in its way", row, clashing: columns })),
    { title: "After the replay", row: result, base: current },
  ].filter(({ row }) => row);
  const columns = [...new Set(sides.flatMap(({ row }) => Object.keys(row)))];
  const head = el("tr", "", heading("col", "Column"), ...sides.map(({ title }) => heading("col", title)));
  const body = columns.map((column) => el("tr", "", heading("row", column), ...sides.map((side) => cell(side, column))));
  const title = `${VERBS[op]} ${table}`;
  const box = scrolling(title, el("table", "grid", el("thead", "", head), el("tbody", "", ...body)));
  const notes = result === null ? [...findings, "After the replay, no row has this key."] : findings;
  return el("div", "sides", el("p", "", el("strong", "", `${title}. `), notes.join(" ")), box);
}

/** A page of tables, and a button that puts the next page in its own place. */
function pageOf(changes) {
  const tables = changes.slice(0, PAGE).map(comparison);
  if (changes.length <= PAGE) return tables;
  const more = button(`Show more (${count(changes.length - PAGE, "row")} left)`, "quiet more", () => {
    const next = pageOf(changes.slice(PAGE));
    more.replaceWith(...next);
    next[0].querySelector(".scroll").focus();
  });
  return [...tables, more];
}

/** A table for each change, first for those that meet other rows than their writer saw. */
export function bothSides(changes) {
  return pageOf(withFindings(changes).sort((a, b) => Boolean(b.findings.length) - Boolean(a.findings.length)));
}
