// The tables with rows and digests, and which of them equal the writer's.

import { by, cells, list, mark, say, show, showGlyph } from "./dom.js";
import { number, place } from "./words.js";

function compared(name, comparison) {
  const one = comparison?.tables?.[name];
  if (!one) return ["", ""];
  if (one.equal) return ["good", comparison.same_version ? "✓ equal" : "✓ same digest"];
  if (!comparison.same_version) return ["busy", "moving: the versions differ"];
  if (!one.there) return ["bad", "✗ the writer has no such table"];
  if (!one.here) return ["bad", "✗ missing here"];
  return ["bad", "✗ different"];
}

function hint(database, comparison) {
  if (database.role === "writer") return "Each reader computes the same digests from its own rows; its console compares them with these.";
  if (comparison?.error) return `Not compared: ${comparison.error}`;
  if (!comparison) return "Comparing with the writer…";
  const version = number(place(comparison.here).version);
  if (comparison.equal === true) return `Compared with the writer at version ${version}: every table is equal, and so is the history.`;
  if (comparison.equal === false) return `Compared with the writer at version ${version}: not equal.`;
  return `Ongoing writes prevented a comparison at the same version: here ${version}, at the writer ${number(place(comparison.there).version)}. Tables with the same digest are equal.`;
}

/** Shows them. */
export function showTables(database, comparison) {
  const missing = Object.keys(comparison?.tables ?? {}).filter((name) => !(name in database.tables));
  const names = [...Object.keys(database.tables), ...missing].sort();
  const reads = database.role === "reader";
  show(by("tables-writer"), reads);
  say(by("tables-hint"), hint(database, comparison));
  list(by("tables"), names, (name) => name, () => cells(["", "n", "digest", ""]), (row, name) => {
    const table = database.tables[name];
    const [level, text] = compared(name, comparison);
    say(row.cells[0], name);
    say(row.cells[1], table ? number(table.rows) : "–");
    if (table) {
      showGlyph(row.cells[2], table.digest);
      mark(row.cells[2], "title", table.digest);
    }
    say(row.cells[3], text);
    mark(row.cells[3], "class", `tell ${level}`);
    show(row.cells[3], reads);
  });
}
