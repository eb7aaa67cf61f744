// Numbers, sizes and times as text.

const numbers = new Intl.NumberFormat("en");

/** Versions come as text, because they may be too large for a number. */
export const number = (n) => numbers.format(typeof n === "string" ? BigInt(n) : n);

export const count = (n, one, many = `${one}s`) => `${number(n)} ${String(n) === "1" ? one : many}`;

/** A duration, in the unit that fits. */
export function span(ms) {
  if (ms < 1) return `${Math.max(0, Math.round(ms * 1000))} µs`;
  if (ms < 1000) return `${ms < 10 ? Number(ms.toFixed(1)) : Math.round(ms)} ms`;
  if (ms < 60_000) return `${Number((ms / 1000).toFixed(ms < 10_000 ? 1 : 0))} s`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min`;
  return ms < 172_800_000 ? `${Math.floor(ms / 3_600_000)} h` : `${number(Math.floor(ms / 86_400_000))} days`;
}

export function ago(at, now) {
  const ms = now - Date.parse(at);
  return ms < 1500 ? "just now" : `${span(Math.round(ms / 1000) * 1000)} ago`;
}

/** The time of day. All times are in UTC, like those of the log and of the commands. */
export const time = (at) => `${new Date(at).toISOString().slice(11, 19)} UTC`;

export const dateAndTime = (at) => `${new Date(at).toISOString().slice(0, 10)} ${time(at)}`;

export function bytes(size) {
  if (size < 2 ** 20) return `${Math.ceil(size / 1024)} KiB`;
  return size < 2 ** 30 ? `${(size / 2 ** 20).toFixed(1)} MiB` : `${(size / 2 ** 30).toFixed(1)} GiB`;
}

export const versionOf = (position) => position.split(".")[1];

export const withFullStop = (text) => (/[.?!…]$/.test(text) ? text : `${text}.`);

/** A node's message may begin with the name of a node or a table, which keeps its case. */
export function sentence(text) {
  const beginsWithWord = /^(a value|the|this|no|it|its|there|only|every|all|at|if|too|acknowledged|writes|rows|a \w+ (is|has|of|was)) /.test(text);
  return withFullStop(beginsWithWord ? text[0].toUpperCase() + text.slice(1) : text);
}

/** A sentence to append where a member of a cluster could not confirm that a query's rows are current. */
export const staleness = ({ may_be_old }) => (may_be_old ? " No leader confirms this node's data, so it may be old." : "");
