// All databases, a page at a time, with the buttons that create, drop and undrop one.
//
// The node sorts. In the order by name, those with a problem are fetched one by one, and put in front of the first page.

import { confirmed, describe, onClick, perform } from "./actions.js";
import { addressOf, pagesOf, setOptions, turnBack, turnTo } from "./address.js";
import { Cached, ask, of, pathOf, post } from "./api.js";
import { button, by, enable, isEnabled, say, sayOrHide, setValue, show, showRows } from "./dom.js";
import { bytes, count, dateAndTime, number, span, time } from "./format.js";

const PAGE = 25;
const MAX_TROUBLED = 8;
const REFRESH = 4000;
/** Sorting by a figure reads that of every database, so such a list is not refreshed as often. */
const REFRESH_SORTED = 60_000;
const LEVELS = { open: "good", creating: "busy", moving: "busy", unavailable: "bad" };
const STATES = { configured: "permanent", closed: "idle" };

const page = (query) => ask(`/v1/databases?${new URLSearchParams(query)}`);

const listed = new Cached();

function wanted({ address: { options } }) {
  const { search = "", sort, dropped } = options;
  const after = pagesOf(options).at(-1);
  return { search: search.trim(), dropped: Boolean(dropped), ...(sort && { sort }), ...(after && { after }) };
}

/** A page for each of the first databases that the cluster or this node names in a problem. */
function troubledPages({ cluster, status }, search) {
  const ofCluster = cluster?.problems.flatMap(({ databases }) => databases) ?? [];
  const ofNode = status.placed.unwell.map(({ name }) => name);
  const names = [...new Set([...ofCluster, ...ofNode])].filter((name) => name.toLowerCase().includes(search.toLowerCase())).slice(0, MAX_TROUBLED);
  return Promise.all(names.map((name) => page({ prefix: name, limit: 1 })));
}

async function loadPage(seen, query) {
  const answer = await page({ ...query, limit: PAGE });
  if (query.dropped || query.sort || query.after) return answer;
  const pages = [...(await troubledPages(seen, query.search)), answer];
  const byName = new Map(pages.flatMap(({ databases }) => databases).map((entry) => [entry.name, entry]));
  const databases = [...byName.values()].sort((a, b) => Boolean(b.problem) - Boolean(a.problem));
  return { databases, next: answer.next, administered: pages.flatMap(({ administered }) => administered) };
}

function load(seen) {
  const query = wanted(seen);
  const maxAge = query.sort ? REFRESH_SORTED : Math.max(REFRESH, seen.clusterRefresh);
  return listed.refresh(JSON.stringify(query), maxAge, () => loadPage(seen, query));
}

function summary({ cluster, status }) {
  const { databases = status.placed.copies, unavailable, moving, open = status.placed.open } = cluster?.placed ?? {};
  if (!databases) return "";
  const states = Object.entries({ unavailable, moving, open }).filter(([, n]) => n > 0).map(([state, n]) => `${number(n)} ${state}`);
  const parts = [`${count(databases, "database was", "databases were")} created at run time`, ...states];
  return `${parts.join(", ")}. An idle one is closed, and its next request opens it.`;
}

function backupAge({ backup, backup_age_ms }) {
  if (backup_age_ms === null) return backup ? { text: "unknown", level: "warn" } : "–";
  return backup_age_ms === 0 ? "up to date" : span(backup_age_ms);
}

function cellsOf(entry) {
  const { name, state, problem, leader, nodes, members, pinned, size, writes_per_minute } = entry;
  if (state === "dropped") return [name, state, dateAndTime(entry.dropped_at), dateAndTime(entry.kept_until)];
  return [
    { text: name, href: addressOf("overview", name) },
    { text: [STATES[state] ?? state, problem].filter(Boolean).join(": "), level: problem && state !== "unavailable" ? "warn" : LEVELS[state] },
    leader ?? "–",
    `${state === "moving" ? `${members.join(", ")} → ` : ""}${nodes.join(", ")}${pinned ? " (pinned)" : ""}`,
    size === null ? "–" : bytes(size),
    writes_per_minute === null ? "–" : number(writes_per_minute),
    backupAge(entry),
  ];
}

function rowOf(entry, mayChange) {
  const [label, change] = entry.state === "dropped" ? ["Undrop", undrop] : ["Drop", drop];
  const buttons = () => [Object.assign(onClick(button(label, "quiet"), "list-result", () => change(entry)), { ariaLabel: `${label} ${entry.name}` })];
  return { key: `${entry.name} ${entry.id} ${label} ${mayChange}`, cells: cellsOf(entry), buttons: mayChange && entry.state !== "configured" && buttons };
}

function draw(seen) {
  const query = wanted(seen);
  const { options } = seen.address;
  const earlierPages = pagesOf(options).length;
  const { value, error, loadedAt } = listed.get(JSON.stringify(query));
  setValue(by("list-search"), options.search ?? "");
  setValue(by("list-sort"), query.sort ?? "");
  by("list-dropped").checked = query.dropped;
  say(by("list-summary"), `${summary(seen)}${loadedAt > 0 && Date.now() - loadedAt > 2 * REFRESH ? ` The list is from ${time(loadedAt)}.` : ""}`);
  enable(by("list-previous"), earlierPages > 0);
  enable(by("list-next"), value?.next);
  if (error) sayOrHide(by("list-none"), describe(error));
  if (!value) return;
  say(by("list-leader"), query.dropped ? "Dropped" : "Leader");
  say(by("list-nodes"), query.dropped ? "Kept until" : "Nodes");
  showRows("list", value.databases.map((entry) => rowOf(entry, value.administered.includes(entry.name))));
  const none = `No ${query.dropped ? "dropped " : ""}database ${query.search ? `has “${query.search}” in its name` : "is listed"}.`;
  sayOrHide(by("list-none"), value.databases.length ? "" : none);
  show(by("list-pages"), value.next || earlierPages);
  say(by("list-page"), `Page ${number(earlierPages + 1)}`);
  show(by("create-form"), seen.status.caller.administers_any);
}

function change(doing, work) {
  return perform("list-result", doing, () => work().then((text) => ["good", text]).finally(() => listed.expire()));
}

async function create() {
  const name = by("create-name").value.trim();
  const from = by("create-from").value.trim();
  enable(by("create"), false);
  await change(`Creating ${name}…`, async () => {
    const { nodes } = await ask(pathOf(name), { method: "PUT", body: from ? { from } : {}, patient: true });
    by("create-form").reset();
    return `Created ${name} on ${nodes.join(", ")}.`;
  });
  enable(by("create"), true);
}

async function drop({ name, id }) {
  const text = "Its clients lose it at once. You can bring it back for a limited time, and then its files are deleted.";
  if (!(await confirmed({ title: `Drop ${name}?`, text, yes: "Drop it", danger: true }))) return;
  await change(`Dropping ${name}…`, async () => {
    if ((await ask(pathOf(name))).id !== id) throw new Error(`Nothing was dropped, because ${name} is now another database`);
    const { kept_until } = await ask(pathOf(name), { method: "DELETE", patient: true });
    return `Dropped ${name}.${kept_until ? ` It can be brought back until ${dateAndTime(kept_until)}.` : ""}`;
  });
}

function undrop({ name, id }) {
  return change(`Bringing ${name} back…`, async () => {
    const { state, problem } = await post(of(name, "undrop"), { id });
    return state === "unavailable" ? `${name} is no longer dropped, but is unavailable: ${problem}.` : `${name} is back.`;
  });
}

by("list-search").oninput = () => setOptions({ search: by("list-search").value, pages: "" });
by("list-sort").oninput = () => setOptions({ sort: by("list-sort").value, pages: "" });
by("list-dropped").oninput = () => setOptions({ dropped: by("list-dropped").checked ? "true" : "", pages: "" });
by("list-previous").onclick = () => isEnabled(by("list-previous")) && turnBack();
by("list-next").onclick = () => isEnabled(by("list-next")) && turnTo(listed.value.next);
by("create-form").onsubmit = (event) => {
  event.preventDefault();
  if (isEnabled(by("create"))) create();
};

export const databases = { element: "view-databases", title: "Databases", load, draw, enter: () => listed.expire() };
