// The loop: ask the node once a second, keep the last ten minutes, show what changed.

import { Refusal, ask, of, token } from "./api.js";
import { Chart, LONGEST, Strip, spanOf } from "./chart.js";
import { showCluster } from "./cluster.js";
import { showCopies } from "./copies.js";
import { DatabasesPanel } from "./databases.js";
import { by, el, list, mark, say, sayOrHide, show } from "./dom.js";
import { headline, showHeadline } from "./headline.js";
import { HeldPanel } from "./held.js";
import { showLocks } from "./locks.js";
import { showBackup } from "./backup.js";
import { showMirror } from "./mirror.js";
import { showQueue } from "./queue.js";
import { lookAtConflicts, showWriters } from "./writers.js";
import { queryBox } from "./query.js";
import { showTables } from "./tables.js";
import { count, levelOf, number, place, span, time, verdict } from "./words.js";

const EVERY = 1000;
/** What is older than this is called old. */
const OLD = 4000;
const COMPARE_EVERY = 4000;
const EVENTS = 20;

const seen = { status: null, at: 0, ahead: 0, histories: new Map(), comparisons: new Map(), comparing: false, silent: null, refusal: null };
let chosen = decodeURIComponent(location.hash.slice(1));
/** Ends the pause between two looks. */
let lookNow = () => {};

const names = () => seen.status?.databases.map((database) => database.name) ?? [];
/** Undefined if this node has no copy of the chosen database. */
const database = () => {
  const wanted = chosen || (seen.status.default ?? names()[0]);
  return seen.status.databases.find(({ name }) => name === wanted);
};
/** The node's time when it last answered. Its clock and this machine's may differ, and while it is silent the page never knows
 *  what has become of the others. */
const now = () => seen.at + seen.ahead;
/** A copy that has never reached its source counts its age from 1970. */
const knownLag = ({ at, stale_ms }) => (stale_ms < at / 2 ? stale_ms : null);

// What is asked.

async function look() {
  seen.status = await lookAtStatus(chosen);
  seen.at = Date.now();
  const current = database();
  const named = current ? `?database=${encodeURIComponent(current.name)}` : "";
  Object.assign(seen, await lookAtCluster(named));
  await databases.look(seen.status, seen.cluster);
  if (!current) return;
  await history(current.name);
  await lookAtHeld(current);
  await lookAtConflicts(current);
  if (current.role === "reader") compare(current.name);
}

async function lookAtCluster(query) {
  try {
    return { cluster: seen.status.cluster ? await ask(`/v1/cluster${query}`) : null, clusterError: null };
  } catch (error) {
    return { cluster: null, clusterError: error };
  }
}

/** A database that was created at run time is in the status only if it is named. A refusal says which nodes have it. */
async function lookAtStatus(name) {
  if (!name) return ask("/v1/status");
  try {
    const status = await ask(`/v1/status?database=${encodeURIComponent(name)}`);
    const isListed = status.databases.some((one) => one.name === name);
    seen.refusal = isListed ? null : { name, text: `This node shows no database ${name}.` };
    return status;
  } catch (error) {
    if (!(error instanceof Refusal) || error.status === 401) throw error;
    seen.refusal = { name, text: `${sentence(error.message)}. ${sentence(error.hint.replaceAll("`", ""))}` };
    // The name may come back as another database.
    seen.histories.delete(name);
    return ask("/v1/status");
  }
}

/** What is held may be another scope's: the rest of the page is shown all the same. */
async function lookAtHeld(current) {
  try {
    await held.look(current);
  } catch (error) {
    if (!(error instanceof Refusal) || error.status !== 403) throw error;
    held.refused(error);
  }
}

async function history(name) {
  const kept = seen.histories.get(name) ?? [];
  const after = kept.at(-1)?.at ?? 0;
  const { columns, rows } = await ask(of(name, `history?after=${after}`));
  const samples = rows.map((row) => Object.fromEntries(columns.map((column, i) => [column, row[i]])));
  const all = [...kept, ...samples];
  const last = all.at(-1)?.at ?? 0;
  seen.histories.set(name, all.filter((sample) => sample.at > last - LONGEST - 5000));
  if (last) seen.ahead = last - seen.at;
}

async function compare(name) {
  const known = seen.comparisons.get(name);
  if (seen.comparing || (known && Date.now() - known.at < COMPARE_EVERY)) return;
  seen.comparing = true;
  let found;
  try {
    found = await ask(of(name, "compare"));
  } catch (error) {
    found = { error: error.message, code: error.code };
  }
  seen.comparisons.set(name, { ...found, at: Date.now() });
  seen.comparing = false;
}

// What is shown.

const strip = new Strip(by("strip"), levelOf);
const per = (value) => number(Math.round(value * 10) / 10);
const ms = (us) => (us === null ? null : us / 1000);
const CHARTS = {
  writer: [
    new Chart({ title: "Slowest reader: commits behind", series: [{ name: "behind", take: (s) => s.behind }], format: per, least: 5 }),
    new Chart({ title: "Commits a second", series: [{ name: "commits", take: (s) => s.commits }], format: per, least: 10 }),
    new Chart({ title: "Commits that shared a sync", series: [{ name: "group", take: (s) => (s.groups ? s.commits / s.groups : null) }], format: per, least: 2 }),
    new Chart({ title: "Time of a commit", log: true, format: span, series: [
      { name: "half", take: (s) => ms(s.p50_us) }, { name: "99 of 100", take: (s) => ms(s.p99_us) }] }),
  ],
  reader: [
    new Chart({ title: "Lag: how old this copy may be", series: [{ name: "lag", take: knownLag }], format: span, least: 100 }),
    new Chart({ title: "Commits applied a second", series: [{ name: "applied", take: (s) => s.applied }], format: per, least: 10 }),
  ],
};

function showTime(role, samples) {
  const at = now();
  samples.forEach((sample, i) => (sample.applied = i ? Math.max(0, sample.version - samples[i - 1].version) : 0));
  if (by("charts").dataset.role !== role) {
    by("charts").dataset.role = role;
    by("charts").replaceChildren(...CHARTS[role].map((chart) => chart.figure));
  }
  const span = spanOf(samples, at);
  strip.draw(samples, at, span);
  CHARTS[role].forEach((chart) => chart.draw(samples, at, span));
  say(by("charts-hint"), role === "reader" ? "Commits are made at the writer: its console shows how large their groups are and how long they take." : "");
  showEvents(samples);
}

/** What a person would look for in ten minutes of samples. */
function events(samples) {
  const found = [];
  samples.forEach((sample, i) => {
    const before = samples[i - 1];
    const tell = (level, text) => found.push({ at: sample.at, level, text });
    if (before && sample.at - before.at > 5000) tell("warn", `no samples for ${span(sample.at - before.at)}: the node was paused`);
    if (before && before.state !== sample.state) tell(levelOf(sample.state), `${before.state} → ${sample.state}`);
    if (!before && sample.state !== "ok") tell(levelOf(sample.state), `${sample.state}, since before these samples begin`);
    if (sample.mismatches) tell("bad", `a digest did not agree (${count(sample.mismatches, "time", "times")})`);
    if (sample.rewind) tell("warn", "rewind: undid what the source does not have");
    if (sample.diff) tell("warn", "diff: fetched the ranges that differ");
    if (sample.full) tell("warn", "full: rebuilt the whole copy");
    if (before && sample.verified !== before.verified) tell("good", `recounted: rows agree at version ${number(sample.verified)}`);
  });
  return found.reverse().slice(0, EVENTS);
}

function showEvents(samples) {
  const found = events(samples);
  const none = found.length ? [] : [{ at: 0, level: "", text: samples.length ? "Nothing out of the ordinary." : "No samples yet." }];
  list(by("events"), [...found, ...none], (event) => `${event.at} ${event.text}`, ({ at, level, text }) => {
    const made = el("li", `event ${level}`);
    if (at) made.append(el("time", "", time(at)));
    made.append(text);
    return made;
  });
}

function showTabs() {
  show(by("databases"), names().length > (database() ? 1 : 0));
  list(by("databases"), names(), (name) => name, (name) => {
    const link = el("a", "tab", name);
    link.href = `#${encodeURIComponent(name)}`;
    return link;
  }, (link, name) => {
    const one = seen.status.databases.find((db) => db.name === name);
    mark(link, "aria-current", name === database()?.name ? "page" : "false");
    mark(link, "data-level", verdict(one, now(), seen.comparisons.get(name)).level);
  });
}

function showAll() {
  const { status } = seen;
  if (!status) return;
  say(by("node"), status.node);
  mark(by("node"), "title", `${status.advertise} · Syncline ${status.version}`);
  showCluster(seen.cluster, database()?.name);
  show(by("main"), true);
  showTabs();
  mark(by("main"), "data-copy", String(Boolean(database())));
  if (!database()) {
    showHeadline(headline(seen));
    document.title = `Syncline at ${status.node}`;
    return sayOrHide(by("elsewhere"), chosen && (seen.refusal?.name === chosen ? seen.refusal.text : `Opening ${chosen}…`));
  }
  show(by("elsewhere"), false);
  const current = { ...database(), managed: seen.cluster?.databases.find(({ name }) => name === database().name) };
  const samples = seen.histories.get(current.name) ?? [];
  const moves = samples.slice(-3).some((sample) => sample.applied > 0);
  const comparison = current.role === "reader" ? seen.comparisons.get(current.name) : undefined;
  const line = headline(seen, verdict(current, now(), comparison));
  showHeadline(line, current.replication?.note || current.note);
  document.title = `${current.name} at ${status.node}: ${line.title}`;
  showTime(current.role, samples);
  showCopies({ status, database: current, comparison, now: now(), moves });
  showMirror(current);
  showQueue(current);
  showBackup(current);
  showWriters(current);
  showLocks(current);
  showTables(current, comparison);
}

/** Says whether what is shown is of now. */
function showFreshness() {
  const age = Date.now() - seen.at;
  const old = seen.at > 0 && age > OLD;
  const fresh = seen.locked ? "locked" : seen.silent ? "away" : old ? "old" : seen.at ? "live" : "wait";
  mark(by("fresh"), "data-state", fresh);
  say(by("fresh-text"), { live: "live", wait: "asking…", away: "no answer", locked: "no token", old: "old" }[fresh]);
  mark(by("main"), "data-old", String(old));
  const since = seen.at ? ` The data shown is from ${time(seen.at)}, ${span(Math.floor(age / 1000) * 1000)} ago.` : "";
  if (seen.silent) sayOrHide(by("away"), `${seen.silent}${since}`);
  else if (!old) show(by("away"), false);
}

// The token.

function login(error) {
  const dialog = by("login");
  if (dialog.open) return;
  say(by("login-text"), token.kept() ? error.message : "It shows nothing without a token.");
  by("token").value = "";
  dialog.showModal();
}

/** What every refusal may mean for the page as a whole. */
function report(error) {
  if (error instanceof Refusal && error.status === 401) login(error);
}

// The rest of the page.

async function verify() {
  const button = by("verify");
  const { name, mirror } = database();
  const next = mirror ? "" : " See “syncline verify --help” for adopting or repairing them.";
  button.disabled = true;
  sayOrHide(by("verified"), "Counting every stored row…");
  mark(by("verified"), "data-level", "busy");
  try {
    const { equal, position, findings } = await ask(of(name, "verify"), { method: "POST", body: { mode: "report" }, patient: true });
    const version = number(place(position).version);
    sayOrHide(by("verified"), equal ? `Every stored row was read: they match the digest of version ${version}.` : `Not equal at version ${version}: ${findings.join("; ")}.${next}`);
    mark(by("verified"), "data-level", equal ? "good" : "bad");
  } catch (error) {
    sayOrHide(by("verified"), `${error.message}. ${error.hint ?? ""}`);
    mark(by("verified"), "data-level", "bad");
    report(error);
  }
  button.disabled = false;
}

function turnTheme() {
  const dark = matchMedia("(prefers-color-scheme: dark)").matches;
  const root = document.documentElement;
  const next = (root.dataset.theme ?? (dark ? "dark" : "light")) === "dark" ? "light" : "dark";
  root.dataset.theme = next;
  localStorage.setItem("syncline-theme", next);
}

const held = new HeldPanel(report);
const databases = new DatabasesPanel(report);

async function turn() {
  if (document.hidden || by("login").open) return;
  try {
    await look();
    Object.assign(seen, { silent: null, locked: false });
  } catch (error) {
    report(error);
    seen.locked = error.status === 401;
    seen.silent = seen.locked ? "This node asks for a token." : `${sentence(error.message)}.`;
  }
  show(by("forget"), Boolean(token.kept()));
  showAll();
}

const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

async function forever() {
  for (;;) {
    const began = Date.now();
    await turn().catch((error) => console.error(error));
    showFreshness();
    await new Promise((next) => {
      lookNow = next;
      setTimeout(next, Math.max(200, EVERY - (Date.now() - began)));
    });
  }
}

by("theme").addEventListener("click", turnTheme);
by("verify").addEventListener("click", verify);
by("forget").addEventListener("click", () => {
  token.forget();
  location.reload();
});
by("login-form").addEventListener("submit", (event) => {
  event.preventDefault();
  token.keep(by("token").value.trim());
  by("login").close();
});
addEventListener("hashchange", () => {
  chosen = decodeURIComponent(location.hash.slice(1));
  showAll();
  scrollTo(0, 0);
  lookNow();
});
// The link must not change the address, whose fragment names the database.
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  by("verdict").focus();
});
addEventListener("resize", showAll);
setInterval(showFreshness, EVERY);
queryBox(() => database().name, report);
forever();
