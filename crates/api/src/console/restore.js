// The time line of what a backup can restore, and the commands that restore a chosen point. The page restores nothing.

import { tell } from "./actions.js";
import { by, el, mark, say, show, showNotes } from "./dom.js";
import { number } from "./format.js";

const seconds = (at) => Date.parse(at) / 1000;
const iso = (second) => new Date(second * 1000).toISOString().slice(0, 19);
const readable = (second) => `${iso(second).replace("T", " ")} UTC`;

/** One word for a POSIX shell. */
const word = (text) => (/^[\w/.:=@+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** The listing that is shown, with its ranges in seconds. */
let shown = {};

function drawTimeline({ ranges, first, last, points }) {
  const share = (second) => (100 * (second - first)) / Math.max(last - first, 1);
  const placed = (className, from, to) => {
    const part = el("span", className);
    Object.assign(part.style, { left: `${Math.max(0, share(from))}%`, right: `${Math.max(0, 100 - share(to))}%` });
    return part;
  };
  const bars = ranges.map(({ from, to }, i) => placed("restorable", from, i === ranges.length - 1 ? Infinity : to));
  const snapshots = ranges.flatMap((range) => range.snapshots.map(seconds)).map((at) => placed("snapshot", at, at));
  by("timeline").replaceChildren(...bars, ...snapshots);
  mark(by("timeline"), "aria-label", `Time line from ${readable(first)} to ${readable(last)}`);
  say(by("timeline-from"), readable(first));
  say(by("timeline-to"), readable(last));
  const isDamaged = points.last_check?.problems.length > 0;
  mark(by("timeline"), "data-level", isDamaged ? "bad" : "good");
  showNotes("ranges", [
    ...ranges.map(({ from, to, first_version, last_version }) => (
      `${isDamaged ? "The backup lists" : "You can restore any point from"} ${readable(from)} to ${readable(to)}: versions ${number(first_version)} to ${number(last_version)}.`)),
    isDamaged && { text: "The last test has failed, so some of these points may not restore.", level: "bad" },
    points.problems.length > 0 && { text: "Commits are missing, so the newest point here may be older than the database.", level: "bad" },
  ]);
  Object.assign(by("point-slider"), { min: first, max: last });
}

/** `second` is null for the newest state, which also includes what the backup stores after this listing. */
function choose(second) {
  const { database, points, ranges, last } = shown;
  // After its last commit, a backup that lacks nothing still has the same state.
  const isWhole = points.problems.length === 0;
  const isRestorable = second === null || ranges.some(({ from, to }) => second >= from && second <= to) || (isWhole && second > last);
  by("point-slider").value = second ?? last;
  mark(by("point-slider"), "aria-valuetext", second === null ? "the newest state" : readable(second));
  tell("point-error", "warn", isRestorable ? "" : "The backup cannot restore this point in time.");
  show(by("commands"), isRestorable);
  // Where a gap follows, a time after the last commit is ambiguous, and only its version names it.
  const ended = second === null ? ranges.at(-1) : ranges.find(({ to }) => to === second);
  const isBeforeGap = ended && (!isWhole || ended !== ranges.at(-1));
  const point = isBeforeGap ? ["--position", String(ended.last_version)] : second === null ? [] : ["--at", `${iso(second)}Z`];
  const options = [...(points.key_file ? ["--key-file", points.key_file] : []), ...point];
  const command = (...rest) => ["syncline", "restore", points.location, ...options, ...rest].map(word).join(" ");
  say(by("restore-to"), command("--to", `./${database}.db`));
  say(by("restore-into"), command("--into", `${location.origin}/${database}`));
}

function chooseAndShow(second) {
  by("point").value = second === null ? "" : iso(second);
  choose(second);
}

const typed = () => (by("point").value ? seconds(`${by("point").value}Z`) : null);

export function showRestore(database, points, isReadOnly) {
  // Only the application writes a mirrored file, unless `run` can restart it behind a published port.
  show(by("into"), !isReadOnly);
  if (shown.points === points) return;
  // A restore takes whole seconds here, so the ends are rounded to the first second that includes their commits.
  const ranges = points.ranges.map((range) => ({ ...range, from: Math.ceil(seconds(range.from)), to: Math.ceil(seconds(range.to)) }));
  const chosen = shown.database === database ? typed() : null;
  shown = { database, points, ranges, first: ranges[0].from, last: ranges.at(-1).to };
  drawTimeline(shown);
  chooseAndShow(chosen);
}

by("point-slider").oninput = () => chooseAndShow(Number(by("point-slider").value));
by("point").oninput = () => choose(typed());
by("point-newest").onclick = () => chooseAndShow(null);
