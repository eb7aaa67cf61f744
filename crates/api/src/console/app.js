// The loop: asks the node for its status, lets the open view load what it needs, and draws that view.
//
// A view is { element, title, draw }, and may have `load`, `enter`, `needsCopy` and the `scope` that it requires.
// Only the open view sends requests, and a hidden tab sends none.

import { CHANGED, describe, setChosen, tell } from "./actions.js";
import { addressOf, readAddress } from "./address.js";
import { Cached, Refusal, ask, of, pathOf, token } from "./api.js";
import { backups } from "./backups.js";
import { databases } from "./databases.js";
import { by, el, link, mark, prose, redraw, say, sayOrHide, show } from "./dom.js";
import { watchNodes } from "./events.js";
import { absenceOf, findingsOf } from "./findings.js";
import { count, sentence, span, time } from "./format.js";
import { held } from "./held.js";
import { locks } from "./locks.js";
import { nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { sql } from "./query.js";
import { rows } from "./rows.js";
import { statements } from "./statements.js";
import { tables } from "./tables.js";
import { topologyOf } from "./topology.js";

const VIEWS = new Map(Object.entries({
  overview, nodes, databases, data: tables, "data/sql": sql, "data/statements": statements, "data/locks": locks, held, backups,
}));
const EVERY = 2000;
/** What is older than this is greyed. */
const OLD = 6000;
/** How often other nodes are asked. A dead one makes that slow, so the loop does not wait for it. */
const PEERS_EVERY = 5000;
/** The cluster's status costs the node time for each tenant, so a large cluster is asked less often. */
const CLUSTER_MS_PER_TENANT = 6;

/** The last answers. `at` is this machine's time of the status, and `wanted` the database that it was asked for. */
const last = { status: null, at: 0, wanted: null, refusal: null, failure: null };
const cluster = new Cached();
const comparison = new Cached();
const peers = new Cached();
const located = new Cached();
let opened = {};
/** Ends the pause between two turns, or makes the next pause short. */
let wake = () => {};

const viewAt = ({ view, table }) => (view === "data" && table !== null ? rows : VIEWS.get(view) ?? overview);

/** A comparison with one writer says nothing about the next. */
const comparisonKey = ({ name, writer, position }) => `${name} ${writer} ${position.split(".")[0]}`;

/** All that a view may show. */
function snapshot() {
  const { status, refusal, wanted } = last;
  const address = readAddress();
  const { value: report, error: clusterError } = cluster;
  const name = address.database || (status.default ?? status.databases[0]?.name ?? report?.databases.find(({ placed }) => !placed)?.name ?? "");
  const database = status.databases.find((one) => one.name === name);
  const compared = database?.role === "reader" ? comparison.get(comparisonKey(database)) : {};
  const isManaged = Boolean(report?.databases.some((one) => one.name === name));
  const seen = {
    status, address, name, database, cluster: report, clusterError, now: Date.parse(status.now),
    isManaged, isElsewhere: !database && isManaged,
    located: located.get(name), peers: peers.get(name).value?.nodes, peersError: peers.get(name).error,
    refusal: wanted === address.database ? refusal ?? `This node has no copy of ${name}.` : null,
    comparison: compared.error ? { error: compared.error.message, code: compared.error.code } : compared.value,
    may: (scope) => Boolean(database) && status.caller.databases[name].includes(scope),
    mayWatch: status.caller.everywhere.some((scope) => ["read", "replicate", "monitor"].includes(scope)),
    clusterRefresh: CLUSTER_MS_PER_TENANT * (report?.placed.databases ?? status.placed.copies),
  };
  seen.topology = topologyOf(seen);
  seen.findings = findingsOf(seen);
  return seen;
}

const isAllowed = (view, seen) => !(view.needsCopy && !seen.database) && (!view.scope || seen.may(view.scope));

/** A tenant is in the status only if it is named. The refusal says which nodes have it. */
async function loadStatus(wanted) {
  let refusal = null;
  const status = await ask(wanted ? `/v1/status?${new URLSearchParams({ database: wanted })}` : "/v1/status").catch((error) => {
    if (!wanted || !(error instanceof Refusal) || error.status === 401) throw error;
    refusal = sentence(error.message);
    return ask("/v1/status");
  });
  Object.assign(last, { status, at: Date.now(), wanted, refusal });
}

/** The entry of a database that has no copy here, also if it was dropped. */
async function locate(name) {
  const { databases: dropped } = await ask(`/v1/databases?${new URLSearchParams({ prefix: name, dropped: true })}`);
  return ask(pathOf(name)).catch((error) => dropped.findLast((entry) => entry.name === name) ?? Promise.reject(error));
}

/** Refreshes `cached` unless that is under way, and draws the answer. */
async function inBackground(cached, key, request) {
  if (cached.isLoading) return;
  cached.isLoading = true;
  await cached.refresh(key, PEERS_EVERY, request).catch(() => {});
  cached.isLoading = false;
  draw();
}

async function load() {
  await loadStatus(readAddress().database);
  const { name, database, mayWatch, clusterRefresh } = snapshot();
  if (last.status.cluster && mayWatch) await cluster.refresh(name, clusterRefresh, () => ask(`/v1/cluster?${new URLSearchParams(name ? { database: name } : {})}`));
  if (name && !database && !snapshot().isElsewhere) await located.refresh(name, EVERY, () => locate(name));
  const seen = snapshot();
  const view = viewAt(seen.address);
  if (database?.role === "reader") inBackground(comparison, comparisonKey(database), () => ask(of(name, "compare")));
  // Only the other nodes know their sources and their held writes, unless a cluster's status has them.
  const hasOthers = database && !seen.isManaged && (database.role === "reader" || database.readers.length > 0);
  if (mayWatch && (view === nodes || hasOthers)) inBackground(peers, name, () => ask(`/v1/nodes?${new URLSearchParams({ database: name })}`));
  watchNodes(seen);
  if (isAllowed(view, seen)) await view.load?.(seen);
}

function showBar({ status, name, address, findings }) {
  say(by("node"), status.node);
  sayOrHide(by("caller"), status.caller.name && `Signed in as ${status.caller.name}`);
  const names = [...new Set([...status.databases.map((one) => one.name), name])].filter(Boolean).sort();
  redraw(by("database"), names, () => names.map((one) => el("option", "", one)));
  if (by("database").value !== name) by("database").value = name;
  show(by("chooser"), name);
  const current = VIEWS.has(address.view) ? address.view : "overview";
  const sectionOf = (view) => view.split("/")[0];
  for (const tab of by("views").children) {
    const { view } = tab.dataset;
    const worst = findings.find((finding) => view === "overview" || (sectionOf(finding.view) === view && (finding.database ?? name) === name));
    mark(tab, "aria-current", view === sectionOf(current) ? "page" : "false");
    mark(tab, "data-level", worst?.level ?? "");
  }
  for (const tab of by("data-views").children) mark(tab, "aria-current", tab.dataset.view === current && address.table === null ? "page" : "false");
  for (const tab of document.querySelectorAll("[data-view]")) mark(tab, "href", addressOf(tab.dataset.view, name));
  show(by("views"), true);
  show(by("data-views"), sectionOf(current) === "data");
}

/** Why the view, or a part of it, cannot be shown. */
function obstacle(view, seen) {
  const { database, name, refusal, may } = seen;
  if (database) {
    if (!view.scope || may(view.scope)) return [];
    const known = view === held ? `${count(database.held, "write is", "writes are")} held in ${name}. ` : "";
    return prose(`${known}To use this view, you need a token with the scope \`${view.scope}\` for ${name}.`);
  }
  if (view === databases || view === nodes) return [];
  if (!name) return ["No database is chosen. ", link("Choose one in Databases", addressOf("databases"))];
  if (!refusal) return [`Opening ${name}…`];
  const absence = absenceOf(seen);
  // The overview has it among its findings.
  if (absence) return view === overview ? [] : [absence.text, " ", link("Open Databases", absence.href)];
  return [...prose(refusal), " ", link("Open the console of a node that has a copy", addressOf("nodes", name))];
}

function draw() {
  if (!last.status) return;
  const seen = snapshot();
  const view = viewAt(seen.address);
  const tenant = seen.status.placed.asked_id;
  // A tenant that was dropped and created again has the same name, and nothing else in common.
  if (view !== opened.view || tenant !== opened.tenant) view.enter?.();
  opened = { view, tenant };
  setChosen(seen.name);
  show(by("main"), true);
  showBar(seen);
  const note = obstacle(view, seen);
  redraw(by("unavailable"), note.map((part) => part.href ?? part.textContent ?? part), () => note);
  show(by("unavailable"), note.length);
  const focused = document.activeElement;
  for (const element of document.querySelectorAll(".view")) show(element, element.id === view.element && isAllowed(view, seen));
  if (focused.closest(".view[hidden]")) by("main").focus({ preventScroll: true });
  const verdict = last.failure ? "no answer" : seen.findings[0]?.title ?? "All is well";
  document.title = `${view.title} · ${seen.name ? `${seen.name} at ` : ""}${seen.status.node}: ${verdict}`;
  if (isAllowed(view, seen)) view.draw(seen);
}

/** Says whether what is shown is current. */
function showFreshness() {
  const age = Date.now() - last.at;
  const isOld = last.at > 0 && age > OLD;
  const isLocked = last.failure?.status === 401;
  const state = isLocked ? "locked" : last.failure ? "away" : isOld ? "old" : last.at ? "live" : "wait";
  mark(by("fresh"), "data-state", state);
  say(by("fresh-text"), { live: "live", wait: "connecting…", away: "no answer", locked: "no token", old: "old" }[state]);
  mark(by("main"), "data-old", isOld);
  if (isLocked) show(by("caller"), false);
  const since = last.at ? ` The data shown is from ${time(last.at)}, ${span(Math.max(1, Math.floor(age / 1000)) * 1000)} ago.` : "";
  sayOrHide(by("away"), last.failure && `${isLocked ? "This node requires a token." : describe(last.failure).replaceAll("`", "")}${since}`);
}

function askForToken(error) {
  tell("login-error", "bad", token.kept() ? sentence(error.message) : "");
  by("token").value = "";
  by("login").showModal();
}

async function turn() {
  if (document.hidden || by("login").open) return;
  try {
    await load();
    last.failure = null;
  } catch (error) {
    last.failure = error;
    if (error.status === 401) askForToken(error);
  }
  show(by("forget"), token.kept() && last.status);
  draw();
}

async function loop() {
  for (;;) {
    const woken = new Promise((resolve) => (wake = resolve));
    await turn().catch((error) => console.error(error));
    showFreshness();
    await Promise.race([woken, new Promise((resolve) => setTimeout(resolve, EVERY))]);
  }
}

function switchTheme() {
  const isDark = matchMedia("(prefers-color-scheme: dark)").matches;
  const root = document.documentElement;
  root.dataset.theme = (root.dataset.theme ?? (isDark ? "dark" : "light")) === "dark" ? "light" : "dark";
  localStorage.setItem("syncline-theme", root.dataset.theme);
}

function refresh() {
  draw();
  wake();
}

by("theme").onclick = switchTheme;
by("forget").onclick = () => {
  sessionStorage.clear();
  location.reload();
};
by("login-form").onsubmit = (event) => {
  event.preventDefault();
  // What the former token was shown must not stay.
  token.keep(by("token").value.trim());
  location.reload();
};
by("database").onchange = () => (location.hash = addressOf(readAddress().view, by("database").value));
// The link must not change the address, whose fragment names the view.
document.querySelector(".skip").onclick = (event) => {
  event.preventDefault();
  by("main").focus();
};
addEventListener("hashchange", () => {
  scrollTo(0, 0);
  refresh();
});
addEventListener(CHANGED, refresh);
addEventListener("resize", draw);
document.addEventListener("visibilitychange", () => wake());
setInterval(showFreshness, 1000);
loop();
