// Where the copies stand: the facts of this one, the picture, the readers, what HEAL did.

import { by, cells, list, mark, say, show, showGlyph } from "./dom.js";
import { followerState } from "./followers.js";
import { drawPicture } from "./picture.js";
import { RUNGS, ago, count, followerSilence, followersOf, isAway, number, place, readersOf, span, time } from "./words.js";

function showFacts(database, now) {
  const { epoch, version, chain } = place(database.position);
  say(by("version"), number(version));
  say(by("version-more"), `epoch ${number(epoch)} · chain ${chain.slice(0, 8)}… · acknowledged at ${database.acknowledge}`);
  const proved = database.verified !== "0";
  const since = BigInt(version) - BigInt(database.verified);
  say(by("proved-title"), database.mirror?.inexact.length ? "Recounted at" : "Proved equal at");
  say(by("proved"), proved ? number(database.verified) : "–");
  const when = database.verified_at ? `recounted ${ago(database.verified_at, now)} (${time(database.verified_at)})` : "recounted before this start";
  say(by("proved-more"), proved
    ? `${when}; ${since > 0n ? count(String(since), "commit", "commits") + " since, each checked by digest" : "no commits since"}`
    : "stored rows were not recounted since this database was made");
  // Many writers differ in their bookkeeping, so only the digest of their tables can be compared.
  const { digest } = database.writers ?? database;
  showGlyph(by("digest"), digest);
  say(by("digest-more"), `${digest.slice(0, 16)}…`);
  mark(by("digest-more"), "title", digest);
  showLag(database, now);
}

function showLag(database, now) {
  if (database.role === "reader") {
    const behind = BigInt(database.source_version) - BigInt(place(database.position).version);
    say(by("lag-title"), "Lag");
    say(by("lag"), database.stale_ms === null ? "–" : span(database.stale_ms));
    say(by("lag-more"), behind > 0n ? `${count(String(behind), "commit", "commits")} behind the source` : "since it was last up to date");
    return;
  }
  const isHeard = ({ silent_ms }) => silent_ms !== null && silent_ms <= followerSilence(database);
  const here = [...followersOf(database).filter(isHeard), ...readersOf(database).filter((reader) => !isAway(reader, now))];
  say(by("lag-title"), database.replication ? "Followers" : "Readers");
  say(by("lag"), `${here.length} of ${followersOf(database).length + readersOf(database).length}`);
  const most = here.reduce((most, reader) => Math.max(most, reader.behind ?? 0), 0);
  say(by("lag-more"), here.length ? (most ? `the slowest was ${count(most, "commit", "commits")} behind` : "none was behind at its last report") : "none has reported");
}

function showReaders(database, now) {
  show(by("readers-box"), database.role === "writer" && readersOf(database).length > 0);
  list(by("readers"), readersOf(database), (reader) => reader.node, () => cells(["", "tell", "n", "n", ""]), (row, reader) => {
    const history = { true: ["good", "✓ same"], false: ["bad", "✗ another"], null: ["", "log too short to tell"] }[reader.agrees];
    say(row.cells[0], reader.node);
    say(row.cells[1], reader.lost ? "will copy everything" : history[1]);
    mark(row.cells[1], "class", `tell ${reader.lost ? "warn" : history[0]}`);
    say(row.cells[2], number(place(reader.position).version));
    say(row.cells[3], number(reader.behind));
    say(row.cells[4], ago(reader.seen, now));
  });
}

function showFollowers(database) {
  const followers = followersOf(database);
  const known = (n) => (n === null ? "–" : number(n));
  show(by("followers-box"), followers.length > 0);
  list(by("followers"), followers, (follower) => follower.member, () => cells(["", "tell", "n", "n", "mono"]), (row, follower) => {
    const { level, text } = followerState(follower, followerSilence(database));
    [follower.node, text, known(follower.confirmed), known(follower.behind), follower.member].forEach((cell, i) => say(row.cells[i], cell));
    mark(row.cells[1], "class", `tell ${level}`);
  });
}

function showHeal(database, now) {
  list(by("heal"), Object.keys(RUNGS), (rung) => rung, () => cells(["", "n", ""]), (row, rung) => {
    say(row.cells[0], rung);
    mark(row.cells[0], "title", RUNGS[rung]);
    say(row.cells[1], number(database.healed[rung]));
    const at = database.healed_at?.[rung];
    say(row.cells[2], at ? ago(at, now) : "not yet");
  });
}

/** Shows all of it. */
export function showCopies({ status, database, comparison, now, moves }) {
  showFacts(database, now);
  const hidden = drawPicture(by("picture"), database, status.node, comparison, now, moves);
  say(by("picture-legend"), database.replication?.role === "leader"
    ? "“Confirmed”: the follower has synced this version to its own disk. A follower in a chain confirms straight to the leader."
    : database.role === "writer"
    ? `Readers report their position every second. “Same history”: the chain of hashes up to there is this writer's, and each commit's digest agreed with the reader's own rows.${hidden > 0 ? ` ${count(hidden, "more reader is", "more readers are")} in the table.` : ""}`
    : "“Equal”: this copy and the writer's had the same history and the same rows at one version.");
  showFollowers(database);
  showReaders(database, now);
  showHeal(database, now);
}
