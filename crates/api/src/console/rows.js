// One table: its rows in pages, with sorting and a filter, and its columns and indexes.
//
// Everything is read with ordinary SQL through the node's read-only route, so the page can do no more than the SQL box.

import { describe, tell } from "./actions.js";
import { pagesOf, setOptions, turnBack, turnTo } from "./address.js";
import { ask, of, query } from "./api.js";
import { button, by, el, enable, heading, isEnabled, redraw, say, setValue, show, showRows } from "./dom.js";
import { TESTS, pageSql, text } from "./filter.js";
import { count, number, staleness } from "./format.js";
import { columnTitle, gridOf } from "./grid.js";
import { Live } from "./live.js";
import { MEASURE_EVERY, sizeOf } from "./tables.js";

const PAGE = 50;

const structure = new Live();
const sizes = new Live(MEASURE_EVERY);
const page = new Live();
/** The table and the SQL of the rows that are shown, and the offset of the next page. */
const shown = { table: null, sql: null, next: null };

async function records(database, sql) {
  const { columns, rows } = await query({ database, sql });
  return rows.map((row) => Object.fromEntries(columns.map(({ name }, i) => [name, row[i]])));
}

async function loadStructure(database, table) {
  const columns = await records(database, `SELECT * FROM pragma_table_xinfo(${text(table)}) WHERE hidden <> 1`);
  const indexes = await records(database, `SELECT name, "unique", partial,
    (SELECT group_concat(coalesce(name, '(expression)'), ', ' ORDER BY seqno) FROM pragma_index_info(list.name)) AS columns
    FROM pragma_index_list(${text(table)}) AS list ORDER BY name`);
  return { columns, indexes };
}

function showColumns(columns, options) {
  showRows("columns", columns.map(({ name, type, notnull, dflt_value, pk, hidden }) => {
    const constraints = [pk && "primary key", notnull && "not null", hidden && "generated"].filter(Boolean);
    return { key: name, cells: [name, type, constraints.join(", "), dflt_value?.text ?? dflt_value ?? ""] };
  }));
  // The filter's column stays in the list after it is gone, so that the form says what the filter is.
  const names = [...new Set([...columns.map(({ name }) => name), options.column])].filter(Boolean);
  const option = (name) => new Option(name || "any column", name, false, name === options.column);
  redraw(by("filter-column"), names, () => ["", ...names].map(option));
  setValue(by("filter-column"), options.column ?? "");
  setValue(by("filter-test"), options.test ?? "contains");
  setValue(by("filter-value"), options.value ?? "");
}

function showIndexes(indexes, objects) {
  const sizeOfIndex = (name) => objects.filter((one) => one.name === name && one.type === "index");
  showRows("indexes", (indexes ?? []).map(({ name, columns, unique, partial }) => {
    const kind = [unique && "unique", partial && "partial"].filter(Boolean).join(", ");
    return { key: name, cells: [name, columns, kind, sizeOfIndex(name).length ? sizeOf(sizeOfIndex(name)) : "–"] };
  }));
  show(by("indexes-none"), indexes?.length === 0);
}

function sortingHead(column, { sort, descending }) {
  const direction = sort !== column.name ? null : descending ? "descending" : "ascending";
  const sorter = button("", "sorter repeatable", () => setOptions({ sort: column.name, descending: direction === "ascending" ? "true" : "", pages: "" }));
  sorter.append(...columnTitle(column), { ascending: " ▲", descending: " ▼" }[direction] ?? "");
  return Object.assign(heading("col", sorter), { ariaSort: direction });
}

function showGrid(result, options) {
  const sorters = () => [...by("rows").querySelectorAll(".sorter")];
  const focused = sorters().indexOf(document.activeElement);
  redraw(by("rows"), [result.request, result.columns, result.rows], () => gridOf(result, (column) => sortingHead(column, options)));
  sorters()[focused]?.focus({ preventScroll: true });
  if (shown.sql !== result.request.sql) by("rows").parentElement.scrollTop = 0;
  shown.sql = result.request.sql;
}

/** The previous page stays while the next one is read, so that a sorter keeps the focus. */
function showPage({ value: result, error, note }, first, options) {
  // A page of large values may end early.
  shown.next = result?.more ? first + result.rows.length : null;
  enable(by("rows-next"), shown.next !== null);
  enable(by("rows-previous"), first > 0);
  tell("rows-error", "bad", error ? describe(error) : "");
  if (error) redraw(by("rows"), null, () => []);
  if (!result) return say(by("rows-page"), error ? "" : "Reading…");
  showGrid(result, options);
  const range = result.rows.length ? `Rows ${number(first + 1)} to ${number(first + result.rows.length)}` : "No rows";
  say(by("rows-page"), result.may_be_old || note ? `${range}.${staleness(result)} ${note}` : range);
}

function draw({ database: { name, position, tables }, address: { table, options } }) {
  const key = JSON.stringify([name, table]);
  if (shown.table !== key) {
    redraw(by("rows"), null, () => []);
    for (const field of by("filter-form").elements) field.given = null;
  }
  shown.table = key;

  const { value: { columns, indexes } = {}, error } = structure.get(key, position, () => loadStructure(name, table));
  const first = Math.max(0, Number.parseInt(pagesOf(options).at(-1)) || 0);
  const sql = columns && pageSql(table, columns, options, first, PAGE + 1);
  showPage(sql ? page.get(`${name} ${sql}`, position, () => query({ database: name, sql, rows: PAGE })) : { error }, first, options);

  const measure = () => ask(of(name, `tables?${new URLSearchParams({ table })}`), { patient: true });
  const objects = (indexes && sizes.get(`${key} ${JSON.stringify(indexes)}`, position, measure).value?.objects) ?? [];
  const own = objects.filter(({ type, bytes }) => type === "table" && bytes !== null);
  showColumns(columns ?? [], options);
  showIndexes(indexes, objects);
  say(by("table-title"), `${table} in ${name}`);
  say(by("table-facts"), [Object.hasOwn(tables, table) && count(tables[table].rows, "row"), own.length && sizeOf(own)].filter(Boolean).join(", "));
}

function enter() {
  shown.table = null;
  for (const answer of [structure, sizes, page]) answer.forget();
}

by("filter-test").append(...TESTS.keys().map((test) => new Option(test)));
by("filter-form").onsubmit = (event) => {
  event.preventDefault();
  setOptions({ column: by("filter-column").value, test: by("filter-test").value, value: by("filter-value").value, pages: "" });
};
by("filter-clear").onclick = () => {
  by("filter-form").reset();
  setOptions({ column: "", test: "", value: "", pages: "" });
};
by("rows-previous").onclick = () => isEnabled(by("rows-previous")) && turnBack();
by("rows-next").onclick = () => isEnabled(by("rows-next")) && turnTo(shown.next);

export const rows = { element: "view-table", title: "Table", needsCopy: true, scope: "read", draw, enter };
