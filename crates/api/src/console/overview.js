// The overview: the verdict with its findings, the topology, recent events, and the rates of the last ten minutes.

import { addressOf } from "./address.js";
import { Refusal, ask, of } from "./api.js";
import { Chart, GAP, LONGEST, spanOf } from "./chart.js";
import { by, el, link, list, mark, prose, redraw, say, show } from "./dom.js";
import { showEvents } from "./events.js";
import { ago, count, number, span } from "./format.js";
import { drawPicture } from "./picture.js";
import { nodesIn } from "./topology.js";

const SIGNS = { good: "✓", busy: "…", warn: "!", bad: "✗" };
const MAX_FINDINGS = 50;
const LINKS = {
  nodes: "Open Nodes", databases: "Open Databases", data: "Open Data", "data/locks": "Open Locks",
  held: "Open Held writes and conflicts", backups: "Open Backups",
};

const rate = (value) => number(Math.round(value * 10) / 10);
const ms = (us) => (us === null ? null : us / 1000);
const rateChart = (title, take, name = "{} per second") => new Chart({ title, series: [{ name, take }], format: rate, least: 10 });
const latencyChart = (title, prefix) => new Chart({ title, log: true, format: span, series: [
  { name: "median {}", take: (sample) => ms(sample[`${prefix}p50_us`]) }, { name: "99th percentile {}", take: (sample) => ms(sample[`${prefix}p99_us`]) }] });
/** A copy that has never reached its source counts its age from 1970. */
const knownAge = ({ at, stale_ms }) => (stale_ms < at / 2 ? stale_ms : null);

const READS = [rateChart("Reads at this node only", (sample) => sample.reads), latencyChart("Read latency at this node", "read_")];
const AGE = new Chart({ title: "Age of this copy", series: [{ name: "at most {}", take: knownAge }], format: span, least: 100 });
const CHARTS = {
  writer: [...READS, rateChart("Writes committed", (sample) => sample.commits), latencyChart("Write latency", "")],
  reader: [...READS, rateChart("Writes applied", (sample) => sample.applied), AGE],
  mirror: [...READS, rateChart("Commits mirrored", (sample) => sample.applied, "{} per second, each of 1 or more transactions"), AGE],
};

/** `starts` has the times at which the node's process has started, as far as this page has seen them. */
const history = { database: null, samples: [], starts: [] };

async function load({ database }) {
  if (history.database !== database?.name) Object.assign(history, { database: database?.name, samples: [] });
  if (!database) return;
  const answer = await ask(of(database.name, `history?after=${history.samples.at(-1)?.at ?? 0}`)).catch((error) => {
    if (!(error instanceof Refusal) || error.status === 401) throw error;
    return { rows: [] };
  });
  if (answer.started && answer.started !== history.starts.at(-1)) history.starts.push(answer.started);
  for (const row of answer.rows) {
    const sample = Object.fromEntries(answer.columns.map((column, i) => [column, row[i]]));
    const previous = history.samples.at(-1);
    sample.applied = sample.at - previous?.at <= GAP ? Math.max(0, sample.version - previous.version) : null;
    history.samples.push(sample);
  }
  const last = history.samples.at(-1)?.at;
  history.samples = history.samples.filter(({ at }) => at >= last - LONGEST);
}

/** What "all is well" rests on. */
function evidence({ status, cluster, database, topology }) {
  if (cluster) return `No node of the cluster reports a problem.${database?.role === "reader" ? " Only the leader knows of read replicas." : ""}`;
  const others = nodesIn(topology).filter(({ here, level }) => !here && level === "good").length;
  const unseen = database?.writers_digest && !database.writers ? " Only its writer knows about the queue and the other writers." : "";
  const scope = status.cluster ? " Your token does not show the rest of the cluster." : unseen;
  if (database?.writers?.equal && others) return `This node reports no problem, and all writers have the same rows.${scope}`;
  return `This node reports no problem${others ? `, and hears from ${count(others, "other node")}` : ""}.${scope}`;
}

function findingItem({ text, next, database }, chosen) {
  const subject = database && database !== chosen ? [el("strong", "", `${database}: `)] : [];
  const step = next ? [el("strong", "", "Next: "), ...prose(next), " "] : [];
  return [el("p", "", ...subject, ...prose(text)), el("p", "", ...step)];
}

function showVerdict(seen) {
  const { findings, name } = seen;
  const { level, title } = findings[0] ?? { level: "good", title: "All is well" };
  mark(by("verdict"), "data-level", level);
  say(by("verdict-sign"), SIGNS[level]);
  say(by("verdict-title"), title);
  say(by("verdict-text"), findings.length > 1 ? count(findings.length, "finding") : findings.length ? "" : evidence(seen));
  // The texts change with every count in them, and the link must keep the focus.
  const shown = findings.slice(0, MAX_FINDINGS).map((finding, i) => ({ finding, href: finding.href ?? addressOf(finding.view, finding.database ?? name), i }));
  const make = ({ finding, href }) => el("li", "", el("div"), link(LINKS[finding.view], href));
  list(by("findings"), shown, ({ href, i }) => `${i} ${href}`, make, (item, { finding }) => {
    mark(item, "class", finding.level);
    redraw(item.firstChild, finding, () => findingItem(finding, name));
  });
}

function lastCheck({ verified, verified_at }, now) {
  if (verified_at) return `All rows were last checked ${ago(verified_at, now)}.`;
  return verified === "0" ? "" : `All rows were last checked at version ${number(verified)}.`;
}

function draw(seen) {
  const { database, name, now } = seen;
  const samples = history.database === database?.name ? history.samples : [];
  showVerdict(seen);
  say(by("picture-title"), database || seen.isElsewhere ? `Copies of ${name}` : "Nodes");
  say(by("picture-facts"), database ? lastCheck(database, now) : "");
  drawPicture(by("picture"), seen.topology);
  showEvents(samples, history.starts.filter((at) => now - at < LONGEST), seen);
  show(by("charts-card"), database);
  if (!database) return;
  const kind = database.mirror && database.role === "writer" ? "mirror" : database.role;
  redraw(by("charts"), kind, () => CHARTS[kind].map((chart) => chart.figure));
  const end = samples.at(-1)?.at > now - 3000 ? samples.at(-1).at : now;
  for (const chart of CHARTS[kind]) chart.draw(samples, end, spanOf(samples, end));
}

export const overview = { element: "view-overview", title: "Overview", load, draw };
