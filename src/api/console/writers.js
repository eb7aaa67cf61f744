// Many writers: how far each has merged, and the conflicts that an operator can decide.

import { ask, of } from "./api.js";
import { by, say, show, showRows } from "./dom.js";
import { decision } from "./held.js";
import { number } from "./words.js";

const LISTED = 100;
let conflicts = [];

export async function lookAtConflicts({ name, writers }) {
  // A token without the scope admin still sees how many there are.
  conflicts = writers?.conflicts ? (await ask(of(name, "conflicts")).catch(() => ({ conflicts: [] }))).conflicts.slice(0, LISTED) : [];
}

const known = (value) => (value === null ? "" : number(value));
const version = ({ writer, value }) => `${writer}: ${JSON.stringify(value).slice(0, 200)}`;
const keyOf = ({ id, versions }) => `${id} ${versions.map(version)}`;

export function showWriters({ name, writers }) {
  show(by("writers-card"), Boolean(writers));
  if (!writers) return;
  say(by("writers-hint"), `This writer's tables have the digest ${writers.digest.slice(0, 12)}.${writers.equal ? " All other writers have the same digest." : ""}`);
  const all = [{ ...writers, state: "this one" }, ...writers.others];
  showRows("writers", all.map(({ writer, state, merged, unconfirmed }) => [writer, writer, state, known(merged), known(unconfirmed)]));
  const row = (it) => [keyOf(it), `${it.table}${JSON.stringify(it.key)}.${it.column}`, version(it.versions[0]), it.versions.slice(1).map(version).join(", ")];
  showRows("conflicts", conflicts.map(row), ([key, place]) => {
    const { id, versions } = conflicts.find((it) => keyOf(it) === key);
    return versions.map((kept) => decision(`Take ${kept.writer}`, `${place} gets this value at all writers: ${version(kept)}.`,
      "writers-result", of(name, `conflicts/${id}/resolve`), { take: kept.writer }));
  });
}
