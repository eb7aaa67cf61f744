// The tables of a database with their sizes, how they compare with the writer's, and the check of all rows.

import { describe, onClick, perform, tell } from "./actions.js";
import { addressOf, setOptions } from "./address.js";
import { ask, of, post } from "./api.js";
import { by, say, setValue, show, showNotes, showRows } from "./dom.js";
import { ago, bytes, count, number, versionOf } from "./format.js";
import { Live } from "./live.js";

const MAX_TABLES = 200;
/** Measuring reads every page. */
export const MEASURE_EVERY = 20_000;

const measured = new Live(MEASURE_EVERY);
let shown;

const measure = ({ name, tables, position }) => measured.get(JSON.stringify([name, Object.keys(tables)]), position, () => ask(of(name, "tables")));

export const sizeOf = (objects) => (objects.some((one) => one.bytes === null) ? "–" : bytes(objects.reduce((sum, one) => sum + one.bytes, 0)));

function compared(name, comparison) {
  const table = comparison?.tables?.[name];
  if (!table) return "";
  if (table.equal) return { text: "✓ equal", level: "good" };
  if (!comparison.same_version) return "being written";
  return { text: !table.there ? "✗ the writer has no such table" : !table.here ? "✗ missing here" : "✗ different", level: "bad" };
}

function rowsOf({ database, comparison, may }, objects, search) {
  const byTable = Map.groupBy(objects, ({ table }) => table);
  const names = new Set([...byTable.keys(), ...Object.keys(database.tables), ...Object.keys(comparison?.tables ?? {})]);
  return [...names].filter((name) => name.toLowerCase().includes(search.trim().toLowerCase())).sort().map((name) => {
    const parts = byTable.get(name) ?? [];
    const [own, indexes] = [parts.filter(({ type }) => type !== "index"), parts.filter(({ type }) => type === "index")];
    const rows = Object.hasOwn(database.tables, name) ? number(database.tables[name].rows) : "–";
    const title = { text: name, href: may("read") ? addressOf("data", database.name, { table: name }) : undefined };
    return { key: name, cells: [title, own[0]?.type ?? "table", rows, own.length ? sizeOf(own) : "–", indexes.length ? sizeOf(indexes) : "", compared(name, comparison)] };
  });
}

function comparisonNote(comparison) {
  if (!comparison) return "";
  if (comparison.error) return { text: `This copy was not compared with the writer: ${comparison.error}.`, level: "warn" };
  const version = number(versionOf(comparison.here));
  if (comparison.equal) return { text: `This copy equals the writer's at version ${version}.`, level: "good" };
  if (comparison.equal === false) return { text: `This copy differs from the writer's at version ${version}.`, level: "bad" };
  return "The writer has moved on during the comparison, so only the tables that are not being written are compared.";
}

function checkNotes({ database, comparison, now }) {
  const { position, verified, verified_at, writers, digest } = database;
  const when = verified_at ? `${ago(verified_at, now)}, ` : "";
  return [
    // Writers differ in their bookkeeping, so only the digest of their tables can be compared.
    `This copy is at version ${number(versionOf(position))}, and its rows have the digest \`${(writers?.digest ?? digest).slice(0, 16)}\`. Equal copies have equal digests.`,
    verified === "0" && !verified_at ? "No check has read all stored rows yet."
      : `The last successful check read all stored rows ${when}at version ${number(verified)}.`,
    comparisonNote(comparison),
  ];
}

function draw(seen) {
  const { database } = seen;
  if (shown?.name !== database.name) tell("verified");
  shown = database;
  const { value, error } = seen.may("read") ? measure(database) : {};
  const { search = "" } = seen.address.options;
  const rows = rowsOf(seen, value?.objects ?? [], search);
  setValue(by("tables-search"), search);
  say(by("tables-title"), `Tables of ${database.name}`);
  say(by("tables-compared"), database.role === "reader" ? "Compared with the writer" : "");
  showRows("tables", rows.slice(0, MAX_TABLES));
  showNotes("tables-notes", [
    !rows.length && (search ? "No table has such a name." : database.state === "loading" ? "This copy is still loading." : "There is no table yet."),
    rows.length > MAX_TABLES && `And ${count(rows.length - MAX_TABLES, "more table")}. Search for a name to find one.`,
    value?.objects.some(({ name, bytes: size }) => size === null && Object.hasOwn(database.tables, name)) && "Open a table to measure a size that is missing here.",
    error && { text: describe(error), level: "bad" },
    !seen.may("read") && "To see sizes and rows, you need a token with the scope `read`.",
  ]);
  showNotes("check-notes", checkNotes(seen));
  show(by("verify"), seen.may("admin"));
}

async function verify({ name, mirror }) {
  const { equal, position, findings } = await post(of(name, "verify"), { mode: "report" });
  const version = number(versionOf(position));
  if (equal) return ["good", `Every stored row of ${name} matches the digest of version ${version}.`];
  const next = mirror ? "" : " `syncline verify --help` explains how to repair or adopt them.";
  return ["bad", `Rows of ${name} differ at version ${version}: ${findings.join("; ")}.${next}`];
}

onClick(by("verify"), "verified", () => perform("verified", "Reading every stored row…", () => verify(shown)));
by("tables-search").oninput = () => setOptions({ search: by("tables-search").value });

export const tables = { element: "view-data", title: "Tables", needsCopy: true, draw, enter: () => measured.forget() };
