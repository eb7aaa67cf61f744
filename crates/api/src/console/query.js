// The SQL box, with its history and the query plan. The node decides what may run.

import { describe, tell } from "./actions.js";
import { query } from "./api.js";
import { button, by, el, enable, isEnabled, list, say, show } from "./dom.js";
import { count, number, span, staleness, versionOf } from "./format.js";
import { gridOf } from "./grid.js";

const HISTORY_KEY = "syncline-sql";
const MAX_HISTORY = 30;
const MAX_KEPT_CHARACTERS = 20_000;

let database;
/** The version at which the rows that are shown were read. */
let version;

/** A statement may contain values, so the history does not outlive the tab. */
const history = () => JSON.parse(sessionStorage.getItem(HISTORY_KEY) ?? "[]");

function remember(sql) {
  if (sql.length > MAX_KEPT_CHARACTERS) return;
  sessionStorage.setItem(HISTORY_KEY, JSON.stringify([sql, ...history().filter((other) => other !== sql)].slice(0, MAX_HISTORY)));
  showHistory();
}

function showHistory() {
  const recall = (sql) => {
    by("sql").value = sql;
    by("sql").focus();
  };
  show(by("history-card"), history().length);
  list(by("history"), history(), (sql) => sql, (sql) => el("li", "", button(sql, "plain mono", () => recall(sql))));
}

function showResult(result) {
  const { columns, rows, more, position, took_ms } = result;
  by("query-result").replaceChildren(...gridOf(result));
  show(by("query-box"), columns.length);
  version = position && versionOf(position);
  return `${count(rows.length, "row")}${version ? ` at version ${number(version)}` : ""}, in ${span(took_ms)}.${more ? " There are more: raise the limit, or narrow the query." : ""}${staleness(result)}`;
}

/** Each row of EXPLAIN QUERY PLAN has its id, its parent's id, a cost, and a text. */
function showPlan({ rows }) {
  const below = (parent) => el("ul", "", ...rows.filter((row) => row[1] === parent).map(([id, , , text]) => el("li", "", text.text ?? text, below(id))));
  by("plan").replaceChildren(below(0));
  show(by("plan"), rows.length);
  return rows.length ? "SCAN reads a whole table or index, and SEARCH reads only a part of one." : "This statement has no plan.";
}

function clear() {
  for (const id of ["query-box", "plan", "query-error", "query-old"]) show(by(id), false);
  version = null;
  say(by("query-said"), "");
}

async function run(prefix, limit, showAnswer) {
  const [sql, asked] = [by("sql").value.trim(), database];
  if (!sql || !isEnabled(by("run"))) return;
  enable(by("run"), false);
  clear();
  say(by("query-said"), "Running…");
  remember(sql);
  try {
    const answer = await query({ database: asked, sql: prefix + sql, rows: limit });
    if (asked === database) say(by("query-said"), showAnswer(answer));
  } catch (error) {
    clear();
    if (asked === database) tell("query-error", "bad", `${describe(error)}${error.code ? ` (${error.code})` : ""}`);
  }
  enable(by("run"), true);
}

/** A statement runs only when the operator says so, because it may be costly. */
function draw({ database: { name, position } }) {
  if (name !== database) clear();
  database = name;
  const isOld = version && BigInt(versionOf(position)) > BigInt(version);
  tell("query-old", "warn", isOld ? "The database has changed since these rows were read. Run the statement again to see the current ones." : "");
  say(by("query-title"), `Read ${name} with SQL`);
}

by("query-form").onsubmit = (event) => {
  event.preventDefault();
  run("", Number(by("limit").value), showResult);
};
by("explain").onclick = () => run("EXPLAIN QUERY PLAN ", undefined, showPlan);
by("sql").onkeydown = (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) by("query-form").requestSubmit();
};

export const sql = { element: "view-sql", title: "SQL", needsCopy: true, scope: "read", draw, enter: showHistory };
