// The slowest statements that this node has run lately. The node has already removed their values.

import { describe } from "./actions.js";
import { Cached, ask, of } from "./api.js";
import { by, say, showRows } from "./dom.js";
import { ago, number, span } from "./format.js";

const REFRESH = 3000;

const slowest = new Cached();

const load = ({ name }) => slowest.refresh(name, REFRESH, () => ask(of(name, "statements")));

function draw({ name, now }) {
  const { value, error } = slowest.get(name);
  const statements = value?.statements ?? [];
  const hint = statements.length ? "The slowest of the last ten minutes at this node. Each value is shown as a question mark."
    : "No statement at this node has taken over a millisecond in the last ten minutes.";
  say(by("statements-title"), `Slow statements in ${name}`);
  say(by("statements-hint"), error ? describe(error) : value ? hint : "");
  showRows("statements", statements.map(({ sql, took_ms, at, failed, runs }, i) => (
    { key: i, cells: [sql, failed ? { text: `failed after ${span(took_ms)}`, level: "warn" } : span(took_ms), ago(at, now), number(runs)] })));
}

export const statements = { element: "view-statements", title: "Slow statements", needsCopy: true, scope: "read", load, draw };
