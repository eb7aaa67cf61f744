// The SQL box, with its history and the query plan. The node decides what may run.

import { describe, tell } from "./actions.js";
import { query } from "./api.js";
import { button, by, el, enable, isEnabled, list, say, show } from "./dom.js";
import { count, number, span, staleness, versionOf } from "./format.js";
import { drawGrid } from "./grid.js";

const HISTORY_KEY = "syncline-sql";
const MAX_HISTORY = 30;
const MAX_KEPT_CHARACTERS = 20_000;

let database;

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
  drawGrid(by("query-result"), result);
  show(by("query-box"), columns.length);
  const version = position ? ` at version ${number(versionOf(position))}` : "";
  return `${count(rows.length, "row")}${version}, in ${span(took_ms)}.${more ? " There are more: raise the limit, or narrow the query." : ""}${staleness(result)}`;
}

/** Each row of EXPLAIN QUERY PLAN has its id, its parent's id, a cost, and a text. */
function showPlan({ rows }) {
  const below = (parent) => el("ul", "", ...rows.filter((row) => row[1] === parent).map(([id, , , text]) => el("li", "", text.text ?? text, below(id))));
  by("plan").replaceChildren(below(0));
  show(by("plan"), rows.length);
  return rows.length ? "SCAN reads a whole table or index, and SEARCH reads only a part of one." : "This statement has no plan.";
}

function clear() {
  for (const id of ["query-box", "plan", "query-error"]) show(by(id), false);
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
    const answer = await query(asked, prefix + sql, limit);
    if (asked === database) say(by("query-said"), showAnswer(answer));
  } catch (error) {
    clear();
    if (asked === database) tell("query-error", "bad", `${describe(error)}${error.code ? ` (${error.code})` : ""}`);
  }
  enable(by("run"), true);
}

function draw({ name }) {
  if (name !== database) clear();
  database = name;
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
