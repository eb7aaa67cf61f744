// One table: its rows in pages, with sorting and a filter, and its columns and indexes.
//
// Everything is read with ordinary SQL through the node's read-only route, so the page can do no more than the SQL box.

import { describe, tell } from "./actions.js";
import { ask, of, query } from "./api.js";
import { button, by, el, enable, heading, isEnabled, say, show, showRows } from "./dom.js";
import { count, number, staleness } from "./format.js";
import { columnTitle, drawGrid } from "./grid.js";
import { sizeOf } from "./tables.js";

const PAGE = 50;
const ANY_COLUMN = "";

const identifier = (name) => `"${name.replaceAll('"', '""')}"`;
/** Without its table, SQLite would read the name of a column that is gone as a text. */
const columnOf = (name) => `shown.${identifier(name)}`;
const text = (value) => `'${value.replaceAll("'", "''")}'`;
const isNumber = (value) => /^-?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(value);
const pattern = (value) => text(`(?i)${value.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}`);

/** A column without a type converts nothing, so a number is compared with numbers, and its spelling with texts. */
const compare = (operator) => (column, value) => (
  isNumber(value) ? `iif(typeof(${column}) = 'text', ${column} ${operator} ${text(value)}, ${column} ${operator} ${value})` : `${column} ${operator} ${text(value)}`);

const TESTS = {
  contains: (column, value) => `iif(typeof(${column}) IN ('blob', 'null'), 0, CAST(${column} AS TEXT) REGEXP ${pattern(value)})`,
  "=": compare("="),
  "≠": compare("IS NOT"),
  "<": compare("<"),
  ">": compare(">"),
  "is NULL": (column) => `${column} IS NULL`,
  "is not NULL": (column) => `${column} IS NOT NULL`,
};

/** The open table. `offsets` has the first row of each page up to the shown one. */
let open = null;

function pageSql({ table, columns, condition, sort, offsets }) {
  // Without a total order, a row could be on two pages, or on none.
  const key = columns.filter(({ pk }) => pk).sort((a, b) => a.pk - b.pk).map(({ name }) => columnOf(name));
  const order = [...(sort ? [`${columnOf(sort.column)} ${sort.direction}`] : []), ...key];
  const clauses = [condition && `WHERE ${condition}`, order.length && `ORDER BY ${order.join(", ")}`].filter(Boolean);
  return `SELECT * FROM ${identifier(table)} AS shown ${clauses.join(" ")} LIMIT ${PAGE + 1} OFFSET ${offsets.at(-1)}`;
}

function sortingHead(column) {
  const direction = open.sort?.column === column.name ? open.sort.direction : null;
  const sortBy = () => turn({ sort: { column: column.name, direction: direction === "ASC" ? "DESC" : "ASC" }, offsets: [0] });
  const sorter = button("", "sorter", sortBy);
  sorter.append(...columnTitle(column), { ASC: " ▲", DESC: " ▼" }[direction] ?? "");
  return Object.assign(heading("col", sorter), { ariaSort: { ASC: "ascending", DESC: "descending" }[direction] ?? null });
}

/** Shows the page for the changed state. An answer that a later change has overtaken is dropped. */
async function turn(changes) {
  const state = (open = { ...open, ...changes, next: null });
  const first = state.offsets.at(-1);
  say(by("rows-page"), "Reading…");
  enable(by("rows-next"), false);
  enable(by("rows-previous"), first > 0);
  try {
    const result = await query(state.database, pageSql(state), PAGE);
    if (open !== state) return;
    const focused = [...by("rows").querySelectorAll(".sorter")].indexOf(document.activeElement);
    drawGrid(by("rows"), result, sortingHead);
    by("rows").querySelectorAll(".sorter")[focused]?.focus();
    by("rows").parentElement.scrollTop = 0;
    // A page of large values may end early.
    state.next = result.more ? first + result.rows.length : null;
    enable(by("rows-next"), result.more);
    const shown = result.rows.length ? `Rows ${number(first + 1)} to ${number(first + result.rows.length)}` : "No rows";
    say(by("rows-page"), result.may_be_old ? `${shown}.${staleness(result)}` : shown);
    tell("rows-error");
  } catch (error) {
    if (open === state) fail(error);
  }
}

function fail(error) {
  by("rows").replaceChildren();
  say(by("rows-page"), "");
  tell("rows-error", "bad", describe(error));
}

async function records(database, sql) {
  const { columns, rows } = await query(database, sql);
  return rows.map((row) => Object.fromEntries(columns.map(({ name }, i) => [name, row[i]])));
}

function showColumns(columns) {
  showRows("columns", columns.map(({ name, type, notnull, dflt_value, pk, hidden }) => {
    const constraints = [pk && "primary key", notnull && "not null", hidden && "generated"].filter(Boolean);
    return { key: name, cells: [name, type, constraints.join(", "), dflt_value?.text ?? dflt_value ?? ""] };
  }));
  const options = columns.map(({ name }) => Object.assign(el("option", "", name), { value: columnOf(name) }));
  by("filter-column").replaceChildren(Object.assign(el("option", "", "any column"), { value: ANY_COLUMN }), ...options);
}

function showIndexes(indexes, objects) {
  const sizeOfIndex = (name) => objects.filter((one) => one.name === name && one.type === "index");
  showRows("indexes", indexes.map(({ name, columns, unique, partial }) => {
    const kind = [unique && "unique", partial && "partial"].filter(Boolean).join(", ");
    return { key: name, cells: [name, columns, kind, sizeOfIndex(name).length ? sizeOf(sizeOfIndex(name)) : "–"] };
  }));
  show(by("indexes-none"), !indexes.length);
}

async function openTable(database, table) {
  const opened = { database, table, columns: [], condition: "", sort: null, offsets: [0], objects: [], opening: {} };
  const isOpen = () => open.opening === opened.opening;
  open = opened;
  by("filter-form").reset();
  by("rows").replaceChildren();
  showColumns([]);
  showRows("indexes", []);
  try {
    const columns = await records(database, `SELECT * FROM pragma_table_xinfo(${text(table)}) WHERE hidden <> 1`);
    const indexes = await records(database, `SELECT name, "unique", partial,
      (SELECT group_concat(coalesce(name, '(expression)'), ', ' ORDER BY seqno) FROM pragma_index_info(list.name)) AS columns
      FROM pragma_index_list(${text(table)}) AS list ORDER BY name`);
    if (!isOpen()) return;
    showColumns(columns);
    showIndexes(indexes, []);
    await turn({ columns });
    const { objects } = await ask(of(database, `tables?${new URLSearchParams({ table })}`), { patient: true }).catch(() => ({ objects: [] }));
    if (!isOpen()) return;
    open.objects = objects;
    showIndexes(indexes, objects);
  } catch (error) {
    if (isOpen()) fail(error);
  }
}

function draw({ database, address: { table } }) {
  if (open?.database !== database.name || open.table !== table) openTable(database.name, table);
  const own = open.objects.filter(({ type, bytes }) => type === "table" && bytes !== null);
  const rows = Object.hasOwn(database.tables, table) && count(database.tables[table].rows, "row");
  say(by("table-title"), `${table} in ${database.name}`);
  say(by("table-facts"), [rows, own.length && sizeOf(own)].filter(Boolean).join(", "));
}

function condition() {
  const [column, test, value] = ["filter-column", "filter-test", "filter-value"].map((id) => by(id).value);
  if (test === "contains" && !value) return "";
  if (column !== ANY_COLUMN) return TESTS[test](column, value);
  // A list has no limit on its depth, unlike a chain of OR. "≠" means that no column has the value.
  const results = open.columns.map(({ name }) => TESTS[test](columnOf(name), value)).join(", ");
  return test === "≠" ? `0 NOT IN (${results})` : `1 IN (${results})`;
}

by("filter-test").append(...Object.keys(TESTS).map((test) => el("option", "", test)));
by("filter-form").onsubmit = (event) => {
  event.preventDefault();
  turn({ condition: condition(), offsets: [0] });
};
by("filter-clear").onclick = () => {
  by("filter-form").reset();
  turn({ condition: "", offsets: [0] });
};
by("rows-previous").onclick = () => isEnabled(by("rows-previous")) && turn({ offsets: open.offsets.slice(0, -1) });
by("rows-next").onclick = () => isEnabled(by("rows-next")) && turn({ offsets: [...open.offsets, open.next] });

export const rows = { element: "view-table", title: "Table", needsCopy: true, scope: "read", draw, enter: () => (open &&= { ...open, table: null, opening: null }) };
