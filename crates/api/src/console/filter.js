// The SQL that reads one page of a table. Names and values may come from a link, so each is quoted.

const identifier = (name) => `"${name.replaceAll('"', '""')}"`;
/** Without its table, SQLite would read the name of a column that is gone as a text. */
const columnOf = (name) => `shown.${identifier(name)}`;
export const text = (value) => `'${value.replaceAll("'", "''")}'`;
const isNumber = (value) => /^-?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(value);
const pattern = (value) => text(`(?i)${value.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}`);
const bytesOf = (value) => `CAST(${text(value)} AS BLOB)`;

/** The digits of x'00ff', 0x00FF, 00ff or a UUID. Nothing for any other text. */
const hexOf = (value) => /^(?:x'|0x|(?=[\da-f]))([\da-f]*)'?$/i.exec(value.trim().replace(/(?<=[\da-f])[- ](?=[\da-f])/gi, ""))?.[1].toUpperCase();

/** A column without a type converts nothing, so each stored value is compared with the typed one in its own type. */
const compare = (operator) => (column, value) => {
  const hex = hexOf(value);
  const blob = hex?.length % 2 === 0 ? `x'${hex}'` : bytesOf(value);
  const other = isNumber(value) ? value : text(value);
  return `CASE typeof(${column}) WHEN 'blob' THEN ${column} ${operator} ${blob} WHEN 'text' THEN ${column} ${operator} ${text(value)} ELSE ${column} ${operator} ${other} END`;
};

function contains(column, value) {
  const hex = hexOf(value);
  const inBlob = `instr(${column}, ${bytesOf(value)}) > 0${hex ? ` OR instr(hex(${column}), '${hex}') > 0` : ""}`;
  return `CASE typeof(${column}) WHEN 'null' THEN 0 WHEN 'blob' THEN ${inBlob} ELSE CAST(${column} AS TEXT) REGEXP ${pattern(value)} END`;
}

export const TESTS = new Map(Object.entries({
  contains,
  "=": compare("="),
  "≠": compare("IS NOT"),
  "<": compare("<"),
  ">": compare(">"),
  "is NULL": (column) => `${column} IS NULL`,
  "is not NULL": (column) => `${column} IS NOT NULL`,
}));

function condition(columns, { column, test, value = "" }) {
  if (!TESTS.has(test) || (test === "contains" && !value)) return "";
  if (column) return TESTS.get(test)(columnOf(column), value);
  // A list has no limit on its depth, unlike a chain of OR. "≠" means that no column has the value.
  const results = columns.map(({ name }) => TESTS.get(test)(columnOf(name), value)).join(", ");
  return test === "≠" ? `0 NOT IN (${results})` : `1 IN (${results})`;
}

/** `options` are those of the address. */
export function pageSql(table, columns, options, offset, limit) {
  // Without a total order, a row could be on two pages, or on none.
  const key = columns.filter(({ pk }) => pk).sort((a, b) => a.pk - b.pk).map(({ name }) => columnOf(name));
  const order = [...(options.sort ? [`${columnOf(options.sort)} ${options.descending ? "DESC" : "ASC"}`] : []), ...key];
  const where = condition(columns, options);
  const clauses = [where && `WHERE ${where}`, order.length && `ORDER BY ${order.join(", ")}`].filter(Boolean);
  return `SELECT * FROM ${identifier(table)} AS shown ${clauses.join(" ")} LIMIT ${limit} OFFSET ${offset}`;
}
