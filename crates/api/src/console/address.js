// The address of a view: #/VIEW?database=NAME&table=NAME. The former #NAME opens that database's overview.
//
// A view keeps its search, order, filter and page there too, as `options`. So they outlast Back and a reload.

import { CHANGED } from "./actions.js";

export function readAddress() {
  const hash = location.hash.slice(1);
  if (!hash.startsWith("/")) return { view: "overview", database: hash, table: null, options: {} };
  const [view, ...query] = hash.slice(1).split("?");
  const options = Object.fromEntries(new URLSearchParams(query.join("?")));
  return { view, database: options.database ?? "", table: options.table ?? null, options };
}

export function addressOf(view, database, options = {}) {
  const parameters = new URLSearchParams({ ...(database && { database }), ...options });
  return parameters.size ? `#/${view}?${parameters}` : `#/${view}`;
}

/** Changes options of the open view, without a new step in the browser's history. An empty value removes its option. */
export function setOptions(changes) {
  const { view, options } = readAddress();
  const kept = Object.entries({ ...options, ...changes }).filter(([name]) => changes[name] !== "");
  history.replaceState(null, "", addressOf(view, "", Object.fromEntries(kept)));
  dispatchEvent(new Event(CHANGED));
}

/** The option `pages` lists where each page after the first one begins, up to the page that is shown. */
export const pagesOf = ({ pages }) => pages?.split(",") ?? [];

export const turnBack = () => setOptions({ pages: pagesOf(readAddress().options).slice(0, -1).join() });

export const turnTo = (start) => setOptions({ pages: [...pagesOf(readAddress().options), start].join() });
