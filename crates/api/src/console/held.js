// The held writes, grouped under the one that the others build on. You can inspect, replay or discard each, or replay all.

import { CHANGED, confirmed, describe, onClick, perform, tell } from "./actions.js";
import { addressOf } from "./address.js";
import { Cached, ask, of, post, postWithProgress } from "./api.js";
import { loadConflicts, showConflicts } from "./conflicts.js";
import { button, by, el, list, mark, redraw, say, sayOrHide, show, showNotes } from "./dom.js";
import { count, dateAndTime, number, sentence, versionOf } from "./format.js";
import { Live } from "./live.js";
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
/** For each entry whose sides are shown, by id: the element, and its answer. */
const panels = new Map();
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

/** The node describes only the first changes of a large entry. */
function linesOf({ detail, changes }, most = Infinity) {
  const lines = detail.slice(0, most);
  const rest = changes > lines.length ? [`… and ${count(changes - lines.length, "more change")}`] : [];
  return el("ul", "lines mono", ...[...lines, ...rest].map((line) => el("li", "", line)));
}

/** Rows are shown beside the current ones. Only the lines describe a change of the schema. */
function detailsOf(entry) {
  const hasSteps = entry.detail.some((line) => line.startsWith("schema: "));
  return [
    ...warningsOf(entry).map((text) => el("p", "warning", el("strong", "", "Warning: "), text)),
    ...(hasSteps || !entry.rows.length ? [linesOf(entry)] : []),
    ...bothSides(entry.rows),
  ];
}

function toggle(id, details, toggler) {
  const opens = details.hidden;
  if (opens) panels.set(id, { details, live: new Live() });
  else panels.delete(id);
  show(details, opens);
  mark(toggler, "aria-expanded", opens);
  say(toggler, opens ? "Hide both sides" : "Show both sides");
  dispatchEvent(new Event(CHANGED));
}

function showPanels({ name, position }) {
  for (const [id, panel] of panels) {
    if (!panel.details.isConnected) {
      panels.delete(id);
      continue;
    }
    const { value, error, note } = panel.live.get(id, position, () => fetchEntry(name, id));
    const [remark, content] = panel.details.children;
    sayOrHide(remark, error ? describe(error) : value ? note : "Reading…");
    // An entry may be large, so it is compared only when it was read again.
    if (!panel.drawn || value !== panel.drawn) redraw(content, value ?? null, (entry) => (entry ? detailsOf(entry) : []));
    panel.drawn = value;
  }
}

function decide(doing, work) {
  showNotes("held-remaining", []);
  return perform("held-result", doing, () => work().finally(() => entries.expire()));
}

async function replay(database, id) {
  const entry = await fetchEntry(database, id);
  const force = entry.hazards.some(({ needs_force }) => needs_force);
  const text = `The write, with its ${count(entry.changes, "change")}, becomes a new commit. Or nothing changes, and you get the reason.`;
  const question = { database, title: `Replay write ${id} in ${database}?`, text, content: detailsOf(entry), yes: force ? "Replay it anyway" : "Replay it", danger: entry.hazards.length > 0 };
  if (!(await confirmed(question))) return;
  await decide(`Replaying write ${id}…`, async () => {
    // With the preview, the node overwrites no other values than those that the question has shown.
    const { position, warnings } = await post(of(database, `held/${id}/replay`), { force, preview: entry.preview });
    const sentences = [`Write ${id} was replayed as version ${number(versionOf(position))}.`, ...warnings.map((warning) => `Warning: ${warning}.`)];
    return [warnings.length ? "warn" : "good", sentences.join(" ")];
  });
}

async function discard(database, id) {
  const entry = await fetchEntry(database, id);
  const text = `Its ${count(entry.changes, "change is", "changes are")} then lost, because nothing else keeps ${entry.changes === 1 ? "it" : "them"}.`;
  const question = { database, title: `Discard write ${id} of ${database}?`, text, content: [linesOf(entry, MAX_DIALOG_LINES)], yes: "Discard it", danger: true };
  if (!(await confirmed(question))) return;
  await decide(`Discarding write ${id}…`, () => post(of(database, `held/${id}/discard`)).then(() => ["good", `Write ${id} was discarded.`]));
}

/** The entries of a group now, with those of other groups that build on them. */
async function fetchGroup(database, group) {
  const members = new Map();
  for (const entry of (await ask(of(database, "held"), { patient: true })).held) {
    if (entry.group === group || entry.builds_on.some((id) => members.has(id))) members.set(entry.id, entry);
  }
  return [...members.values()];
}

async function discardGroup(database, group) {
  const members = await fetchGroup(database, group);
  const changes = members.reduce((sum, entry) => sum + entry.changes, 0);
  const lines = { detail: members.map((entry) => `Write ${entry.id}: ${titleOf(entry)}`), changes: 0 };
  const text = `Their ${count(changes, "change")} are then lost, because nothing else keeps them.`;
  const question = { database, title: `Discard ${count(members.length, "write")} of ${database}?`, text, content: [linesOf(lines)], yes: "Discard them", danger: true };
  if (!(await confirmed(question))) return;
  await decide(`Discarding ${count(members.length, "write")}…`, async () => {
    if (JSON.stringify(await fetchGroup(database, group)) !== JSON.stringify(members)) throw new Error("Nothing was discarded, because the group has changed meanwhile");
    const discarded = new Set();
    for (const { id } of members) {
      if (discarded.has(id)) continue;
      const { dependents } = await post(of(database, `held/${id}/discard`), { dependents: true });
      for (const gone of [id, ...dependents]) discarded.add(gone);
    }
    return ["good", `${count(discarded.size, "write was", "writes were")} discarded.`];
  });
}

/** A reason is a kind, and perhaps a colon with details. */
function reasonInWords(reason) {
  const [, kind, details] = /^(\w*)(?:: (?:written at \S+; )?)?(.*)$/s.exec(reason);
  return sentence(kind in REASONS ? [REASONS[kind], details].filter(Boolean).join(": ") : reason);
}

function titleOf({ changes, tables, writer, position }) {
  const origin = writer ? `from ${writer}` : `at version ${number(versionOf(position))}`;
  return `${count(changes, "change")}${tables.length ? ` to ${tables.join(", ")}` : ""}, ${origin}`;
}

function entryItem(database, entry, leadsGroup) {
  const { id, group, reason, at } = entry;
  const details = Object.assign(el("div", "", el("p", "hint"), el("div")), { hidden: true });
  const toggler = button("Show both sides", "quiet", () => toggle(id, details, toggler));
  mark(toggler, "aria-expanded", false);
  const action = (label, className, work) => Object.assign(onClick(button(label, className), "held-result", work), { ariaLabel: `${label} write ${id}` });
  const actions = [action("Replay", "", () => replay(database, id)), action("Discard", "quiet", () => discard(database, id))];
  if (leadsGroup) actions.push(Object.assign(action("Discard the group", "quiet", () => discardGroup(database, group)), { ariaLabel: `Discard the group of write ${id}` }));
  const why = el("p", "hint", `${reasonInWords(reason)} Held as write ${id} since ${dateAndTime(at)}.`);
  return el("li", "", el("p", "entry-title", titleOf(entry)), why, el("div", "row", toggler, ...(mayDecide ? actions : [])), details);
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
  const row = (entry, className) => {
    const leadsGroup = entry === first && dependents.length > 0;
    // The id of an undone commit is reused.
    return { key: `${entry.id} ${entry.at} ${entry.group} ${leadsGroup}`, className, make: () => entryItem(database, entry, leadsGroup) };
  };
  const listed = dependents.slice(0, extra(first.id));
  const left = dependents.length - listed.length;
  const more = left ? [moreRow(first.id, "dependent", `Show what builds on it (${number(left)}${listed.length ? " left" : ""})`)] : [];
  return [row(first, ""), ...listed.map((entry) => row(entry, "dependent")), ...more];
}

function summary(held, groups) {
  if (!held.length) return "Nothing is held at this node. A write that a copy has to undo, or cannot apply, waits here until you decide.";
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
  showPanels(database);
  say(by("held-summary"), summary(value.held, groups));
  show(by("bulk"), mayDecide && value.held.length);
}

function reset() {
  pages.clear();
  panels.clear();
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

onClick(by("dry-run"), "held-result", () => replayAll(shown, true));
onClick(by("replay-all"), "held-result", async () => {
  const database = shown;
  const text = "Each write that fits the current rows becomes a new commit, in the original order. The others stay held.";
  if (await confirmed({ title: `Replay the held writes of ${database}?`, text, yes: "Replay them" })) await replayAll(database, false);
});

export const held = { element: "view-held", title: "Held writes and conflicts", needsCopy: true, scope: "admin", load, draw, enter: () => entries.expire() };
