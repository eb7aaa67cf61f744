// The held writes, grouped under the one that the others build on. You can inspect, replay or discard each, or replay all.

import { CHANGED, confirmed, describe, onClick, perform, tell } from "./actions.js";
import { addressOf } from "./address.js";
import { Cached, ask, of, post, postWithProgress } from "./api.js";
import { loadConflicts, showConflicts } from "./conflicts.js";
import { button, by, el, list, mark, say, show, showNotes } from "./dom.js";
import { count, dateAndTime, number, sentence, versionOf } from "./format.js";
import { bothSides } from "./sides.js";

const PAGE = 20;
const MAX_DIALOG_LINES = 12;
const REFRESH = 30_000;

const REASONS = {
  undone: "Undone, because the history that was kept does not have it",
  fenced: "Acknowledged from memory by a writer that was replaced",
  poison: "Could not be applied",
  conflict: "Lost a conflict with another writer",
};

const entries = new Cached();
const keyOf = ({ name, held }) => `${name} ${held}`;
/** How many more pages the operator has asked for: of the dependents of an entry, or of the "groups". */
const pages = new Map();
let shown;
/** Among many writers, only a writer decides, and not its followers. */
let mayDecide;

async function load({ database }) {
  await loadConflicts(database);
  await entries.refresh(keyOf(database), REFRESH, () => (database.held ? ask(of(database.name, "held")) : { held: [] }));
}

/** Not cached, because the current rows change. */
const fetchEntry = (database, id) => ask(of(database, `held/${id}`), { patient: true });

/** What speaks against replaying the entry now. Only a dry run also finds the constraints that would fail. */
const warningsOf = ({ hazards }) => hazards.map(({ reason }) => sentence(reason));

function detailsOf(entry) {
  const statements = entry.rows.length ? [] : [el("ul", "lines mono", ...entry.detail.map((line) => el("li", "", line)))];
  return [...bothSides(entry.rows), ...statements, ...warningsOf(entry).map((text) => el("p", "warning", el("strong", "", "Warning: "), text))];
}

async function toggle(database, id, details, toggler) {
  const opens = details.hidden;
  try {
    details.replaceChildren(...(opens ? detailsOf(await fetchEntry(database, id)) : []));
  } catch (error) {
    details.replaceChildren(el("p", "result", describe(error)));
  }
  show(details, opens);
  mark(toggler, "aria-expanded", opens);
  say(toggler, opens ? "Hide both sides" : "Show both sides");
}

function decide(doing, work) {
  showNotes("held-remaining", []);
  return perform("held-result", doing, () => work().finally(() => entries.expire()));
}

function firstLines(detail) {
  const rest = detail.length - MAX_DIALOG_LINES;
  return rest > 0 ? [...detail.slice(0, MAX_DIALOG_LINES), `… and ${count(rest, "more line")}`] : detail;
}

async function replay(database, id) {
  const entry = await fetchEntry(database, id);
  const force = entry.hazards.some(({ needs_force }) => needs_force);
  const text = [...warningsOf(entry), "The write becomes a new commit, or nothing changes and you get the reason."].join(" ");
  const question = { database, title: `Replay write ${id} in ${database}?`, text, lines: firstLines(entry.detail), yes: force ? "Replay it anyway" : "Replay it", danger: entry.hazards.length > 0 };
  if (!(await confirmed(question))) return;
  await decide(`Replaying write ${id}…`, async () => {
    const { position, warnings } = await post(of(database, `held/${id}/replay`), { force });
    const sentences = [`Write ${id} was replayed as version ${number(versionOf(position))}.`, ...warnings.map((warning) => `Warning: ${warning}.`)];
    return [warnings.length ? "warn" : "good", sentences.join(" ")];
  });
}

async function discard(database, id) {
  const { detail } = await fetchEntry(database, id);
  const question = { database, title: `Discard write ${id} of ${database}?`, text: "Its changes are then lost, because nothing else keeps them.", lines: firstLines(detail), yes: "Discard it", danger: true };
  if (!(await confirmed(question))) return;
  await decide(`Discarding write ${id}…`, () => post(of(database, `held/${id}/discard`)).then(() => ["good", `Write ${id} was discarded.`]));
}

/** A reason is a kind, and perhaps a colon with details. */
function reasonInWords(reason) {
  const [, kind, details] = /^(\w*)(?:: (?:written at \S+; )?)?(.*)$/s.exec(reason);
  return sentence(kind in REASONS ? [REASONS[kind], details].filter(Boolean).join(": ") : reason);
}

function entryItem(database, { id, changes, tables, writer, position, reason, at }) {
  const details = Object.assign(el("div"), { hidden: true });
  const toggler = button("Show both sides", "quiet", () => toggle(database, id, details, toggler));
  mark(toggler, "aria-expanded", false);
  const action = (label, className, work) => {
    const onclick = () => work(database, id).catch((error) => tell("held-result", "bad", describe(error)));
    return Object.assign(button(label, className, onclick), { ariaLabel: `${label} write ${id}` });
  };
  const origin = writer ? `from ${writer}` : `at version ${number(versionOf(position))}`;
  const title = el("p", "entry-title", `${count(changes, "change")}${tables.length ? ` to ${tables.join(", ")}` : ""}, ${origin}`);
  const why = el("p", "hint", `${reasonInWords(reason)} Held as write ${id} since ${dateAndTime(at)}.`);
  const actions = mayDecide ? [action("Replay", "", replay), action("Discard", "quiet", discard)] : [];
  return el("li", "", title, why, el("div", "row", toggler, ...actions), details);
}

/** A row whose button shows one more page. */
function moreRow(key, className, label) {
  const showMore = () => {
    pages.set(key, (pages.get(key) ?? 0) + 1);
    dispatchEvent(new Event(CHANGED));
  };
  return { key: `more ${key}`, className, label, make: () => el("li", "", button("", "quiet more", showMore)) };
}

const extra = (key) => PAGE * (pages.get(key) ?? 0);

/** In the node's order, the first of a group is the one that the others build on. */
function rowsOfGroup(database, [first, ...dependents]) {
  const row = (entry, className) => ({ key: entry.id, className, make: () => entryItem(database, entry) });
  const listed = dependents.slice(0, extra(first.id));
  const left = dependents.length - listed.length;
  const more = left ? [moreRow(first.id, "dependent", `Show what builds on it (${number(left)}${listed.length ? " left" : ""})`)] : [];
  return [row(first, ""), ...listed.map((entry) => row(entry, "dependent")), ...more];
}

function summary(held, groups) {
  if (!held.length) return "Nothing is held. A write that a copy has to undo, or cannot apply, waits here until you decide.";
  const causes = groups.length < held.length ? `, in ${count(groups.length, "group")} of writes that build on each other` : "";
  return `${count(held.length, "write is", "writes are")} held${causes}. Clients do not see ${held.length > 1 ? "them" : "it"}.`;
}

function draw({ database }) {
  const isFollower = database.writers_digest !== null && database.role === "reader";
  if (shown !== database.name || mayDecide === isFollower) reset();
  [shown, mayDecide] = [database.name, !isFollower];
  show(by("held-elsewhere"), isFollower && database.held + database.conflicts > 0);
  mark(by("held-elsewhere").firstElementChild, "href", addressOf("nodes", shown));
  showConflicts(database, mayDecide);
  say(by("held-title"), `Held writes in ${shown}`);
  const { value, error } = entries.get(keyOf(database));
  if (error) say(by("held-summary"), describe(error));
  if (!value) return;
  const groups = [...Map.groupBy(value.held, ({ id, group }) => group ?? id).values()];
  const listed = PAGE + extra("groups");
  const rows = groups.slice(0, listed).flatMap((group) => rowsOfGroup(shown, group));
  if (groups.length > listed) rows.push(moreRow("groups", "", `Show more (${number(groups.length - listed)} left)`));
  list(by("held"), rows, ({ key }) => key, ({ make }) => make(), (item, { className, label }) => {
    mark(item, "class", className);
    if (label) say(item.firstChild, label);
  });
  say(by("held-summary"), summary(value.held, groups));
  show(by("bulk"), mayDecide && value.held.length);
}

function reset() {
  pages.clear();
  list(by("held"), [], String);
  show(by("bulk"), false);
  showNotes("held-remaining", []);
  for (const id of ["held-result", "conflicts-result"]) tell(id);
}

function replayAll(database, isDryRun) {
  const doing = isDryRun ? "Trying the replay on a temporary copy" : "Replaying";
  return decide(`${doing}…`, async () => {
    const onProgress = ({ done, total }) => shown === database && tell("held-result", "busy", `${doing}: ${number(done)} of ${number(total)}…`);
    const { replayed, remaining } = await postWithProgress(of(database, "held/replay"), { dry_run: isDryRun }, onProgress);
    const reasons = remaining.slice(0, PAGE).map(({ id, reason }) => `Write ${id}: ${reason}.`);
    if (shown === database) showNotes("held-remaining", [...reasons, remaining.length > PAGE && `And ${number(remaining.length - PAGE)} more.`]);
    const done = isDryRun ? `Dry run: ${count(replayed.length, "write")} would be replayed` : `${count(replayed.length, "write was", "writes were")} replayed`;
    const left = remaining.length ? `, and ${count(remaining.length, "needs", "need")} your decision` : "";
    return [remaining.length ? "warn" : "good", `${done}${left}.${isDryRun ? " Nothing was changed." : ""}`];
  });
}

onClick("dry-run", () => replayAll(shown, true));
onClick("replay-all", async () => {
  const database = shown;
  const text = "Each write that fits the current rows becomes a new commit, in the original order. The others stay held.";
  if (await confirmed({ title: `Replay the held writes of ${database}?`, text, yes: "Replay them" })) await replayAll(database, false);
});

export const held = { element: "view-held", title: "Held writes and conflicts", needsCopy: true, scope: "admin", load, draw, enter: () => entries.expire() };
