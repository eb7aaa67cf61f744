// The address of a view: #/VIEW?database=NAME&table=NAME. The former #NAME opens that database's overview.

export function readAddress() {
  const hash = location.hash.slice(1);
  if (!hash.startsWith("/")) return { view: "overview", database: hash, table: null };
  const [view, ...query] = hash.slice(1).split("?");
  const parameters = new URLSearchParams(query.join("?"));
  return { view, database: parameters.get("database") ?? "", table: parameters.get("table") };
}

export function addressOf(view, database, table) {
  const parameters = new URLSearchParams({ ...(database && { database }), ...(table !== undefined && { table }) });
  return parameters.size ? `#/${view}?${parameters}` : `#/${view}`;
}
