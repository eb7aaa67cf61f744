// All databases, a page at a time, with the buttons that create, drop and undrop one.
//
// The node sorts. In the order by name, those with a problem are fetched one by one, and put in front of the first page.

import { Refusal, ask, of } from "./api.js";
import { by, cells, el, list, mark, say, sayOrHide, show } from "./dom.js";
import { sure } from "./held.js";
import { count, number, span, time } from "./words.js";

const PAGE = 12;
const MOST_PROBLEMS = 8;
const REFRESH = 3000;
const LEVELS = { open: "good", creating: "busy", moving: "busy", unavailable: "bad" };

const moment = (at) => `${new Date(at).toLocaleDateString("en-CA")} ${time(at)}`;
const path = (name) => `/v1/databases/${encodeURIComponent(name)}`;
const page = (query) => ask(`/v1/databases?${new URLSearchParams(query)}`);

export class DatabasesPanel {
  constructor(report) {
    this.report = report;
    /** The value of `after` for each page behind the first, up to the one that is shown. */
    this.trail = [];
    this.asked = 0;
    this.requests = 0;
    by("list-search").oninput = () => this.turnTo([]);
    by("list-dropped").onchange = () => this.turnTo([]);
    by("list-sort").onchange = () => this.turnTo([]);
    by("list-previous").onclick = () => this.turnTo(this.trail.slice(0, -1));
    by("list-next").onclick = () => this.turnTo([...this.trail, this.next]);
    by("create-form").onsubmit = (event) => {
      event.preventDefault();
      this.create();
    };
  }

  /** `cluster` is null outside of one. */
  async look(status, cluster) {
    this.status = status;
    this.cluster = cluster;
    if (Date.now() - this.asked >= REFRESH) await this.load();
  }

  turnTo(trail) {
    this.trail = trail;
    // A second click must not use the old page's `next`.
    by("list-next").disabled = true;
    return this.load().catch((error) => this.refused(error));
  }

  async load() {
    this.asked = Date.now();
    const request = ++this.requests;
    const prefix = by("list-search").value.trim();
    const dropped = by("list-dropped").checked;
    const after = this.trail.length ? { after: this.trail.at(-1) } : {};
    const sort = by("list-sort").value;
    let answer;
    let troubled = [];
    try {
      answer = await page({ prefix, dropped, limit: PAGE, ...after, ...(sort && { sort }) });
      if (!dropped && !sort && !this.trail.length) troubled = await this.troubled(prefix);
    } catch (error) {
      if (!(error instanceof Refusal) || error.status === 401) throw error;
      if (request === this.requests) this.refused(error);
      return;
    }
    // The operator has typed on meanwhile.
    if (request !== this.requests) return;
    const others = answer.databases.filter(({ name }) => !troubled.some((entry) => entry.name === name));
    const entries = sort ? others : [...troubled, ...others].toSorted((a, b) => Boolean(b.problem) - Boolean(a.problem));
    this.next = answer.next;
    this.show(entries, { prefix, dropped });
  }

  /** The entries of the first databases that the cluster or this node names in a problem. */
  async troubled(prefix) {
    const ofCluster = this.cluster?.problems.flatMap(({ databases }) => databases) ?? [];
    const ofNode = this.status.placed?.unwell.map(({ name }) => name) ?? [];
    const names = [...new Set([...ofCluster, ...ofNode])].filter((name) => name.startsWith(prefix)).slice(0, MOST_PROBLEMS);
    // Listing needs any scope, while the entry's own path needs `admin`.
    const pages = await Promise.all(names.map((name) => page({ prefix: name, limit: 1 })));
    return pages.flatMap(({ databases }, i) => databases.filter(({ name }) => name === names[i]));
  }

  show(entries, { prefix, dropped }) {
    show(by("list-card"), true);
    say(by("list-summary"), this.summary());
    say(by("list-leader"), dropped ? "Dropped" : "Leader");
    say(by("list-nodes"), dropped ? "Kept until" : "Nodes");
    show(by("list-box"), entries.length > 0);
    const none = `No ${dropped ? "dropped " : ""}database${prefix ? ` begins with “${prefix}”` : " is listed"}.`;
    sayOrHide(by("list-none"), entries.length ? "" : none);
    const key = (entry) => `${entry.name} ${entry.id} ${dropped} ${this.isHere(entry)}`;
    list(by("list"), entries, key, (entry) => this.row(entry), fill);
    show(by("list-pages"), Boolean(this.next) || this.trail.length > 0);
    by("list-previous").disabled = !this.trail.length;
    by("list-next").disabled = !this.next;
    say(by("list-page"), `Page ${number(this.trail.length + 1)}`);
  }

  summary() {
    const { databases = this.status.placed?.copies, unavailable, moving, open = this.status.placed?.open } = this.cluster?.placed ?? {};
    if (!databases) return "";
    const states = Object.entries({ unavailable, moving, open }).filter(([, n]) => n > 0);
    const parts = [`${count(databases, "database was", "databases were")} created at run time`, ...states.map(([state, n]) => `${number(n)} ${state}`)];
    return `${parts.join(", ")}. An idle one is closed, and its next request opens it.`;
  }

  /** Whether this node can show its page. */
  isHere({ name, state, members }) {
    if (state === "configured") return this.status.databases.some((database) => database.name === name);
    return state !== "dropped" && members.includes(this.status.node);
  }

  row(entry) {
    const row = cells(["", "", "", "", "n", "n", "n", ""]);
    const title = el(this.isHere(entry) ? "a" : "span", "", entry.name);
    if (this.isHere(entry)) title.href = `#${encodeURIComponent(entry.name)}`;
    else if (entry.state !== "dropped") title.title = "This node has no copy. The consoles of its nodes show it.";
    row.cells[0].append(title);
    if (entry.state === "configured") return row;

    const label = entry.state === "dropped" ? "Undrop" : "Drop";
    const button = el("button", "quiet", label);
    button.type = "button";
    mark(button, "aria-label", `${label} ${entry.name}`);
    button.onclick = () => (entry.state === "dropped" ? this.undrop(entry) : this.drop(entry));
    row.lastElementChild.append(button);
    return row;
  }

  async create() {
    const name = by("create-name").value.trim();
    const from = by("create-from").value.trim();
    by("create").disabled = true;
    await this.change(`Creating ${name}…`, async () => {
      const { nodes } = await ask(path(name), { method: "PUT", body: from ? { from } : {}, patient: true });
      by("create-form").reset();
      return `Created ${name} on ${nodes.join(", ")}.`;
    });
    by("create").disabled = false;
  }

  async drop({ name }) {
    const text = "Its clients lose it at once. It can be brought back for a limited time, and then its files are deleted.";
    if (!(await sure({ title: `Drop ${name}?`, text, lines: [], yes: "Drop it", danger: true }))) return;
    await this.change(`Dropping ${name}…`, async () => {
      const { kept_until } = await ask(path(name), { method: "DELETE", patient: true });
      return `Dropped ${name}.${kept_until ? ` It can be brought back until ${moment(kept_until)}.` : ""}`;
    });
  }

  undrop({ name, id }) {
    return this.change(`Bringing ${name} back…`, async () => {
      const { state, problem } = await ask(of(name, "undrop"), { method: "POST", body: { id }, patient: true });
      return state === "unavailable" ? `${name} is no longer dropped, but is unavailable: ${problem}.` : `${name} is back.`;
    });
  }

  /** Shows `doing` while `work` runs, and then the sentence that it returns. */
  async change(doing, work) {
    tell("busy", doing);
    try {
      tell("good", await work());
    } catch (error) {
      this.refused(error);
    }
    await this.turnTo(this.trail);
  }

  refused(error) {
    tell("bad", `${error.message}. ${(error.hint ?? "").replaceAll("`", "")}`);
    this.report(error);
  }
}

function tell(level, text) {
  sayOrHide(by("list-result"), text);
  mark(by("list-result"), "data-level", level);
}

function bytes(size) {
  if (size < 2 ** 20) return `${Math.ceil(size / 1024)} KiB`;
  return size < 2 ** 30 ? `${(size / 2 ** 20).toFixed(1)} MiB` : `${(size / 2 ** 30).toFixed(1)} GiB`;
}

function backupAge({ backup, backup_age_ms }) {
  if (backup_age_ms === null) return backup ? "unknown" : "–";
  return backup_age_ms === 0 ? "up to date" : span(backup_age_ms);
}

function fill(row, entry) {
  const { state, problem, leader, nodes, members, pinned, dropped_at, kept_until, size, writes_per_minute } = entry;
  const level = problem && state !== "unavailable" ? "warn" : LEVELS[state];
  say(row.cells[1], problem ? `${state}: ${problem}` : state);
  mark(row.cells[1], "class", level ? `tell ${level}` : "");
  if (state === "dropped") {
    say(row.cells[2], moment(dropped_at));
    say(row.cells[3], moment(kept_until));
    return;
  }
  const from = state === "moving" ? `${members.join(", ")} → ` : "";
  say(row.cells[2], leader ?? "–");
  say(row.cells[3], `${from}${nodes.join(", ")}${pinned ? " (pinned)" : ""}`);
  say(row.cells[4], size === null ? "–" : bytes(size));
  say(row.cells[5], writes_per_minute === null ? "–" : number(writes_per_minute));
  say(row.cells[6], backupAge(entry));
}
