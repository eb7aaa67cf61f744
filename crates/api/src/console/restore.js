// The time line of a backup, and the commands that restore a chosen point. The page restores nothing.
//
// The node finds the point as `syncline restore` does. There is no command until it has.

import { describe, tell } from "./actions.js";
import { ask, of } from "./api.js";
import { button, by, el, mark, redraw, say, sayOrHide, show, showNotes, showRows } from "./dom.js";
import { count, dateAndTime, number, versionOf } from "./format.js";
import { Live } from "./live.js";

const MAX_LARGEST = 3;
const MAX_LISTED = 6;
/** The node is asked once the operator has stopped typing or sliding for so long. */
const SETTLE = 200;
const VERBS = ["inserted", "updated", "deleted"];

/** A restore takes whole seconds from the slider, so a time is rounded to the first second that includes it. */
const secondOf = (at) => Math.ceil(Date.parse(at) / 1000);
const readable = (second) => dateAndTime(second * 1000);

/** One word for a POSIX shell. */
const word = (text) => (/^[\w/.:=@+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

const activity = new Live();
const found = new Live();
/** The database and its listing, with the ranges in seconds. */
let shown = {};

const rowsOf = ({ rows }) => Object.values(rows).flat().reduce((sum, n) => sum + n, 0);
const weight = (commit) => (commit.steps.some((step) => step.startsWith("DROP TABLE")) ? Number.MAX_VALUE : rowsOf(commit));

/** Such as "DROP TABLE carts; orders: 2 inserted, 3,000 deleted". */
function inWords({ steps, all_steps, rows }) {
  const ofTable = ([table, counts]) => `${table}: ${counts.flatMap((n, i) => (n ? [`${number(n)} ${VERBS[i]}`] : [])).join(", ")}`;
  const listed = [...steps.slice(0, MAX_LISTED), ...Object.entries(rows).slice(0, MAX_LISTED).map(ofTable)];
  const rest = all_steps + Object.keys(rows).length - listed.length;
  return [...listed, ...(rest ? [`${number(rest)} more`] : [])].join("; ") || "no table changes";
}

function choose(text) {
  by("point").value = text;
  showPoint();
}

const chooseBefore = ({ version }) => choose(`version ${version - 1}`);

function commitRow(commit, ...cells) {
  const before = () => Object.assign(button("Restore to just before", "quiet", () => chooseBefore(commit)), { ariaLabel: `Restore to just before version ${commit.version}` });
  return { key: commit.version, cells: [number(commit.version), dateAndTime(commit.at), inWords(commit), ...cells], buttons: () => [before()] };
}

function timelineOf({ ranges, first, last }, commits) {
  const share = (second) => Math.min(100, Math.max(0, (100 * (second - first)) / Math.max(last - first, 1)));
  const placed = (className, from, to) => {
    const part = el("span", className);
    Object.assign(part.style, { left: `${share(from)}%`, right: `${100 - share(to)}%` });
    return part;
  };
  const most = Math.max(1, ...commits.map(rowsOf));
  const bar = (commit) => {
    const part = placed("commit", Date.parse(commit.at) / 1000, Date.parse(commit.at) / 1000);
    part.style.height = `${0.3 + 2.2 * Math.min(1, Math.log1p(weight(commit)) / Math.log1p(most))}rem`;
    return Object.assign(part, { title: `${dateAndTime(commit.at)}: ${inWords(commit)}`, onclick: () => chooseBefore(commit) });
  };
  return [
    ...ranges.map(({ from, to }, i) => placed("restorable", from, i === ranges.length - 1 ? Infinity : to)),
    ...ranges.flatMap((range) => range.snapshots.map(secondOf)).map((at) => placed("snapshot", at, at)),
    ...commits.map(bar),
  ];
}

function showTimeline() {
  const { database, points, ranges, first, last } = shown;
  const { value, error } = activity.get(`${database.name} ${points.listed_at}`, 0, () => ask(of(database.name, "restore-points/activity"), { patient: true }));
  const commits = value?.largest ?? [];
  redraw(by("timeline"), [ranges, commits], () => timelineOf(shown, commits));
  mark(by("timeline"), "aria-label", `Time line from ${readable(first)} to ${readable(last)}`);
  say(by("timeline-from"), readable(first));
  say(by("timeline-to"), readable(last));
  const isDamaged = points.last_check?.problems.length > 0;
  mark(by("timeline"), "data-level", isDamaged ? "bad" : "good");
  showNotes("ranges", [
    ...ranges.map(({ from, to, first_version, last_version }) => (
      `${isDamaged ? "The backup lists" : "You can restore any point from"} ${readable(from)} to ${readable(to)}: versions ${number(first_version)} to ${number(last_version)}.`)),
    commits.length > 0 && "Each bar is the largest commit of its time, and its height grows with the rows that it changed.",
    value?.read_after && `The bars may lack commits up to version ${number(value.read_after)}. Enter a time to see the commits around it.`,
    error && { text: `The commits cannot be shown. ${describe(error)}`, level: "warn" },
    isDamaged && { text: "The last test has failed, so some of these points may not restore.", level: "bad" },
    points.problems.length > 0 && { text: "Commits are missing, so the newest point here may be older than the database.", level: "bad" },
  ]);
  showRows("largest", commits.toSorted((a, b) => weight(b) - weight(a)).slice(0, MAX_LARGEST).map((commit) => commitRow(commit)));
  Object.assign(by("point-slider"), { min: first, max: last });
}

/** Returns `{ at }`, `{ version }`, `{}` for the newest state, or `{ problem }`. */
function pointOf(text, { points, ranges, last }) {
  const isWhole = points.problems.length === 0;
  if (!text) return isWhole ? {} : { version: ranges.at(-1).last_version };
  const version = /^version\s+(\d[\d,]*)$/i.exec(text)?.[1];
  if (version) return { version: version.replaceAll(",", "") };
  const [, date, clock, fraction = "", offset = "Z"] = /^(\d{4}-\d\d-\d\d)[T ]+(\d\d:\d\d:\d\d)(\.\d+)? ?(?:Z|UTC|([+-]\d\d:\d\d))?$/i.exec(text) ?? [];
  // JavaScript takes 30 February for a day in March.
  if (new Date(`${date}T${clock}Z`).toJSON()?.slice(0, 10) !== (date ?? "")) return { problem: `Enter a whole time, such as ${readable(last)}, or a version, such as “version ${ranges.at(-1).last_version}”.` };
  const at = `${new Date(`${date}T${clock}${offset}`).toJSON()?.slice(0, 19)}${fraction}Z`;
  // Where a gap follows, a time after the last commit is ambiguous, and only its version names it.
  const ended = ranges.find(({ to }) => to * 1000 === Date.parse(at));
  if (ended && (!isWhole || ended !== ranges.at(-1))) return { version: ended.last_version };
  return isWhole || secondOf(at) <= last ? { at } : { problem: "The backup cannot restore this point in time." };
}

function undone({ later, later_up_to }, position) {
  const beyond = BigInt(versionOf(position)) > later_up_to ? `whatever was committed after version ${number(later_up_to)}` : "";
  const known = later.commits ? `${count(later.commits, "commit")} (${inWords(later)})` : "";
  return known || beyond ? `This undoes ${[known, beyond].filter(Boolean).join(", and ")}.` : "No table has changed since, so this undoes nothing.";
}

function showCommands(point, answer) {
  const { database: { name, position }, points, ranges } = shown;
  const { version, around } = answer;
  const chosen = point.at ? ["--at", point.at] : "version" in point ? ["--position", String(point.version)] : [];
  const options = [...(points.key_file ? ["--key-file", points.key_file] : []), ...chosen];
  const command = (...rest) => ["syncline", "restore", points.location, ...options, ...rest].map(word).join(" ");
  const isNewest = version >= ranges.at(-1).last_version && answer.later_up_to === version;
  // Without a point, the command restores what the backup has when it runs.
  const state = chosen.length ? `the state after version ${number(version)}` : "the newest state in the backup";
  say(by("point-version"), `You get ${state}${isNewest ? ", with every commit so far, also a mistaken one" : ""}.`);
  showRows("around", around.map((commit) => commitRow(commit, commit.version > version ? { text: "left out", level: "warn" } : "included")));
  say(by("restore-to"), command("--to", `./${name}.db`));
  say(by("restore-into"), command("--into", `${location.origin}/${name}`));
  say(by("restore-undoes"), chosen.length ? undone(answer, position) : "This undoes only the commits that the backup does not have yet.");
}

function showPoint() {
  const { database: { name }, points, last } = shown;
  const typed = by("point").value.trim();
  const point = pointOf(typed, shown);
  const find = async () => {
    await new Promise((settled) => setTimeout(settled, SETTLE));
    return typed === by("point").value.trim() ? ask(of(name, `restore-points/find?${new URLSearchParams(point)}`), { patient: true }) : null;
  };
  if (point.problem) found.forget();
  const { value, error } = point.problem ? {} : found.get(`${name} ${points.listed_at} ${typed}`, 0, find);
  const second = point.at ? secondOf(point.at) : typed ? secondOf(value?.around.findLast(({ version }) => version <= value.version)?.at) : last;
  if (second) by("point-slider").value = second;
  mark(by("point-slider"), "aria-valuetext", typed || "the newest state");
  tell("point-error", "warn", point.problem ?? (error ? `The backup cannot restore this point. ${describe(error)}` : ""));
  sayOrHide(by("point-wait"), point.problem || value || error ? "" : "Reading the backup…");
  show(by("commands"), value);
  if (value) showCommands(point, value);
}

export function showRestore(database, points, isReadOnly) {
  // Only the application writes a mirrored file, unless `run` can restart it behind a published port.
  show(by("into"), !isReadOnly);
  if (shown.database?.name !== database.name) by("point").value = "";
  const ranges = points.ranges.map((range) => ({ ...range, from: secondOf(range.from), to: secondOf(range.to) }));
  shown = { database, points, ranges, first: ranges[0].from, last: ranges.at(-1).to };
  showTimeline();
  showPoint();
}

by("point-slider").oninput = () => choose(readable(Number(by("point-slider").value)));
by("point").oninput = showPoint;
by("point-newest").onclick = () => choose("");
