// The rows of a query, as a table.

import { query } from "./api.js";
import { el, heading } from "./dom.js";
import { plainValue, showValue } from "./values.js";

export const columnTitle = ({ name, type }) => [name, ...(type ? [el("span", "type", type)] : [])];

/** The head and the body for the answer of `query`. `headOf` makes the heading of a column. */
export function gridOf({ columns, rows, request }, headOf = (column) => heading("col", ...columnTitle(column))) {
  const loadWhole = async (hash) => (await query({ ...request, whole: hash })).whole;
  const cell = (raw, i) => {
    const value = plainValue(raw);
    const [shown, ...opener] = showValue(value, { title: columns[i].name, loadWhole });
    return el("td", value.type === "number" ? "n" : "", el("div", "value", shown), ...opener);
  };
  return [el("thead", "", el("tr", "", ...columns.map(headOf))), el("tbody", "", ...rows.map((row) => el("tr", "", ...row.map(cell))))];
}
