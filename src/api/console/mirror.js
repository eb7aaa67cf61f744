// The application's file behind a mirror.

import { by, say, sayOrHide, show, showRows } from "./dom.js";
import { count, number, span } from "./words.js";

export function showMirror({ mirror }) {
  show(by("mirror-card"), Boolean(mirror));
  if (!mirror) return;
  const { source, is_open, lag_ms, rounds, fills, scans, wal_bytes, inexact, excluded } = mirror;
  const lag = lag_ms === null ? "has not caught up since its start" : `is at most ${span(Math.max(lag_ms, 1))} behind`;
  const lease = mirror.lease_error ? ` The mirror keeps the file open, because it cannot take a file lease: ${mirror.lease_error}.` : "";
  say(by("mirror-state"), `${source}: this node ${lag}. The file is ${is_open ? "open" : "closed"} here, and its WAL has ${(wal_bytes / 2 ** 20).toFixed(1)} MiB.${lease}`);
  const causes = Object.entries(scans).filter(([, times]) => times > 0).map(([cause, times]) => `${number(times)} ${cause}`);
  say(by("mirror-work"), `${count(rounds, "round", "rounds")}, ${count(fills, "fill", "fills")}. Scans of the whole file: ${causes.join(", ") || "none"}.`);
  const large = (mirror.large_values ?? []).map(({ table, updates, bytes }) => `${table} (${number(updates)} times, ${number(Math.floor(bytes / 2 ** 20))} MiB)`);
  sayOrHide(by("mirror-large"), large.length ? `Large values were stored again in ${large.join(", ")}. Raise mirror.every to store them less often.` : "");
  sayOrHide(by("mirror-excluded"), excluded.length ? `Excluded: ${excluded.join(", ")}.` : "");
  showRows("inexact", inexact.map(({ name, reason }) => [`${name} ${reason}`, name, reason]));
}
