// What has happened lately: from the node's samples, and from the changes of the topology that this page has seen.

import { by, el, list } from "./dom.js";
import { count, number, span, time } from "./format.js";
import { GRADES, stateOf } from "./states.js";
import { nodesIn } from "./topology.js";

const MAX_EVENTS = 30;
const PAUSE = 5000;

export const REPAIRS = {
  rewind: "Undid commits that its source does not have",
  diff: "Fetched the rows that differed from its source",
  full: "Copied everything from its source",
};

const GRADE_EVENTS = {
  ok: "No problem is left", degraded: "A problem began; reads and writes continue",
  "read-only": "This node stopped taking writes", unavailable: "This copy became unusable",
};

function between(before, sample, isMirror) {
  const events = [];
  const add = (level, text) => events.push({ at: sample.at, level, text });
  const state = stateOf(sample.state, isMirror);
  if (sample.span_ms > PAUSE) add("warn", `The node was paused for ${span(sample.span_ms)}`);
  if (state?.title && sample.state !== before?.state) add(state.level, state.title);
  else if (sample.grade !== (before?.grade ?? "ok")) add(GRADES[sample.grade], GRADE_EVENTS[sample.grade]);
  if (before?.epoch && sample.epoch !== before.epoch) add("busy", "The leader changed or restarted");
  if (sample.mismatches) add("bad", "Rows did not match their digest");
  for (const [repair, text] of Object.entries(REPAIRS)) if (sample[repair]) add("warn", text);
  return events;
}

function ofSamples(samples, isMirror) {
  const events = samples.flatMap((sample, i) => between(samples[i - 1], sample, isMirror));
  // Checks may run every few seconds, so only the last one is listed.
  const checked = samples.findLast((sample, i) => i > 0 && sample.verified !== samples[i - 1].verified);
  if (checked) events.push({ at: checked.at, level: "good", text: `Checked every row at version ${number(checked.verified)}` });
  return events;
}

/** The other nodes of one database, since this page has shown it. */
const watched = { database: null, isDead: new Map(), events: [] };

export function watchNodes({ name: database, topology, now }) {
  if (watched.database !== database) Object.assign(watched, { database, isDead: new Map(), events: [] });
  for (const { name, level } of nodesIn(topology)) {
    const isDead = level === "dead";
    if (watched.isDead.get(name) === !isDead) {
      watched.events.push({ at: now, level: isDead ? "bad" : "good", text: isDead ? `Lost contact with ${name}` : `${name} is back` });
    }
    watched.isDead.set(name, isDead);
  }
  watched.events = watched.events.slice(-MAX_EVENTS);
}

/** A process leaves no samples behind, so only a page that was open knows when the previous one was last seen. */
function ofStart(at, samples) {
  const last = samples.findLast((sample) => sample.at < at);
  if (!last) return { at, level: "busy", text: "This node started" };
  return { at, level: "warn", text: `This node started again. It stopped or crashed after ${time(last.at)}` };
}

export function showEvents(samples, starts, { database }) {
  const events = [...starts.map((at) => ofStart(at, samples)), ...ofSamples(samples, Boolean(database?.mirror)), ...watched.events].sort((a, b) => b.at - a.at).slice(0, MAX_EVENTS);
  const minutes = Math.ceil(samples.length / 60);
  if (!events.length) events.push({ at: 0, level: "", text: minutes ? `None in the last ${minutes > 1 ? count(minutes, "minute") : "minute"}.` : "None yet." });
  list(by("events"), events, ({ at, text }) => `${at} ${text}`, ({ at, level, text }) => el("li", `event ${level}`, ...(at ? [el("time", "", time(at))] : []), text));
}
