// The rows of a query, as a table.

import { el, heading } from "./dom.js";
import { shownValue } from "./format.js";

function cell(value) {
  const [className, text] = shownValue(value);
  return el("td", className, el("div", "value", text));
}

export const columnTitle = ({ name, type }) => [name, ...(type ? [el("span", "type", type)] : [])];

/** `headOf` makes the heading of a column. */
export function drawGrid(table, { columns, rows }, headOf = (column) => heading("col", ...columnTitle(column))) {
  const body = rows.map((row) => el("tr", "", ...row.map(cell)));
  table.replaceChildren(el("thead", "", el("tr", "", ...columns.map(headOf))), el("tbody", "", ...body));
}
