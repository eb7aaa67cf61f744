// The held entries, grouped under the conflict that caused them. Each can be inspected, replayed or discarded.

import { ask, of } from "./api.js";
import { by, el, list, mark, say, sayOrHide, show } from "./dom.js";
import { bothSides, contested } from "./sides.js";
import { REASONS, count, number, place, time } from "./words.js";

/** Lines of a held thing that are shown before the operator asks for all. */
const FIRST = 12;
/** Entries that one click adds to the list. */
const PAGE = 20;

/** Asks in a dialog; true for yes. */
export function sure({ title, text, lines, yes, danger }) {
  const dialog = by("ask");
  say(by("ask-title"), title);
  say(by("ask-text"), text);
  by("ask-lines").replaceChildren(...lines.map((line) => el("li", "", line)));
  say(by("ask-yes"), yes);
  by("ask-yes").className = danger ? "danger" : "";
  dialog.returnValue = "";
  dialog.showModal();
  by("ask-no").focus();
  return new Promise((answer) => {
    by("ask-yes").onclick = () => dialog.close("yes");
    by("ask-no").onclick = () => dialog.close("");
    dialog.onclose = () => answer(dialog.returnValue === "yes");
  });
}

/** A button that posts `body` once the operator has confirmed `text`. A refusal appears in the element `result`. */
export function decision(label, text, result, path, body) {
  const button = el("button", "quiet", label);
  button.type = "button";
  button.onclick = async () => {
    if (!(await sure({ title: `${label}?`, text, lines: [], yes: label, danger: true }))) return;
    const refusal = await ask(path, { method: "POST", body, patient: true }).then(() => "", (error) => `${error.message}. ${error.hint ?? ""}`);
    sayOrHide(by(result), refusal);
    mark(by(result), "data-level", "bad");
  };
  return button;
}

/** Lists of a cause and its dependents. In the node's order, the cause comes first. */
function grouped(items) {
  const groups = new Map();
  for (const item of items) {
    const cause = item.group ?? item.id;
    if (!groups.has(cause)) groups.set(cause, []);
    groups.get(cause).push(item);
  }
  return [...groups.values()];
}

function replayText({ writer }, rows) {
  const text = "It becomes a new commit at the writer, or nothing happens and the node reports the conflict.";
  const changed = contested(rows).filter(({ old }) => old).length;
  if (!changed) return text;
  const outcome = writer ? "the replay may overwrite newer data" : "only syncline held replay --force can apply it";
  return `${count(changed, "row is", "rows are")} not as its writer saw, so ${outcome}. ${text}`;
}

export class HeldPanel {
  constructor(report) {
    this.report = report;
    /** How often the operator has asked for more: of the dependents of an entry, or of the "groups". */
    this.pages = new Map();
    this.items = [];
  }

  /** Asks what is held, if there may be something new. */
  async look(database) {
    const key = `${database.name} ${database.held}`;
    const fresh = this.key === key && Date.now() - this.asked < 10_000;
    if (fresh && this.database === database.name) return;
    const other = this.database !== database.name;
    Object.assign(this, { key, asked: Date.now(), database: database.name });
    if (other) {
      this.pages.clear();
      sayOrHide(by("held-result"), "");
    }
    this.items = database.held > 0 ? (await ask(of(database.name, "held"))).held : [];
    this.show();
  }

  /** Says why nothing is shown. */
  refused(error) {
    sayOrHide(by("held-result"), `${error.message}. ${error.hint}`);
    mark(by("held-result"), "data-level", "bad");
  }

  show() {
    const groups = grouped(this.items);
    const shown = PAGE + this.extra("groups");
    const rows = groups.slice(0, shown).flatMap((group) => this.rowsOf(group));
    if (groups.length > shown) rows.push(this.moreRow("groups", "", `Show more (${number(groups.length - shown)} left)`));
    if (!rows.length) rows.push({ key: "none", kind: "nothing", make: () => el("li", "", "Nothing is held.") });
    list(by("held"), rows, ({ key }) => `${this.database} ${key}`, ({ make }) => make(), (made, { kind, label }) => {
      mark(made, "class", kind);
      if (label) say(made.firstChild, label);
    });
    const held = this.items.length;
    const from = groups.every(([cause]) => cause.writer) ? `, from ${count(groups.length, "conflict", "conflicts")}` : "";
    const summary = `${number(held)} transactions${from}. To replay all that are safe, run: syncline held replay URL --all`;
    sayOrHide(by("held-summary"), held > 1 ? summary : "");
  }

  extra(key) {
    return PAGE * (this.pages.get(key) ?? 0);
  }

  rowsOf([cause, ...dependents]) {
    const row = (item, kind) => ({ key: item.id, kind, make: () => this.make(item) });
    const shown = dependents.slice(0, this.extra(cause.id));
    const rows = [row(cause, ""), ...shown.map((item) => row(item, "dependent"))];
    const left = dependents.length - shown.length;
    if (left) rows.push(this.moreRow(cause.id, "dependent", `Show what builds on it (${number(left)}${shown.length ? " left" : ""})`));
    return rows;
  }

  /** A row whose button shows one more page. */
  moreRow(key, kind, label) {
    const onclick = () => {
      this.pages.set(key, (this.pages.get(key) ?? 0) + 1);
      this.show();
    };
    const make = () => el("li", "", Object.assign(el("button", "quiet more"), { type: "button", onclick }));
    return { key: `more ${key}`, kind, label, make };
  }

  make(item) {
    const changes = el("div");
    const more = el("button", "quiet", "Show its changes");
    const replay = el("button", "", "Replay");
    const discard = el("button", "quiet", "Discard");
    for (const button of [more, replay, discard]) button.type = "button";
    mark(more, "aria-expanded", "false");
    mark(replay, "aria-label", `Replay held ${item.id}`);
    mark(discard, "aria-label", `Discard held ${item.id}`);
    show(changes, false);
    const origin = item.writer ? `from ${item.writer}` : `at version ${number(place(item.position).version)}`;
    const title = el("p", "held-title", `#${item.id} · ${count(item.changes, "change", "changes")} ${origin}`);
    const why = el("p", "hint", `${REASONS[item.reason] ?? item.reason}; held ${item.at.slice(0, 10)} ${time(item.at)}`);
    more.onclick = () => this.open(item, changes, more);
    replay.onclick = () => this.decide(item, "replay");
    discard.onclick = () => this.decide(item, "discard");
    return el("li", "", title, why, el("div", "row", more, replay, discard), changes);
  }

  /** Not cached, because the current rows change. */
  entry(id) {
    return ask(of(this.database, `held/${id}`));
  }

  async open(item, changes, more) {
    const opens = changes.hidden;
    try {
      const { detail, rows } = opens ? await this.entry(item.id) : { detail: [] };
      changes.replaceChildren(el("ul", "lines mono", ...detail.map((line) => el("li", "", line))), ...bothSides(rows));
    } catch (error) {
      changes.replaceChildren(el("p", "refusal", error.message));
    }
    show(changes, opens);
    mark(more, "aria-expanded", opens);
    say(more, opens ? "Hide its changes" : "Show its changes");
  }

  async decide(item, what) {
    const { detail, rows } = await this.entry(item.id).catch(() => ({ detail: [] }));
    const rest = detail.length - FIRST;
    const lines = rest > 0 ? [...detail.slice(0, FIRST), `… and ${count(rest, "line", "lines")} more`] : detail;
    const replays = what === "replay";
    const agreed = await sure({
      title: replays ? `Apply held #${item.id} again?` : `Forget held #${item.id}?`,
      text: replays ? replayText(item, rows) : "Its changes are gone for good: nothing else keeps them.",
      lines, yes: replays ? "Replay it" : "Discard it", danger: !replays,
    });
    if (!agreed) return;
    const result = by("held-result");
    try {
      const { position, warnings = [] } = await ask(of(this.database, `held/${item.id}/${what}`), { method: "POST", patient: true });
      const done = replays ? `was applied again, at version ${number(place(position).version)}` : "was discarded";
      sayOrHide(result, [`#${item.id} ${done}.`, ...warnings.map((warning) => `Warning: ${warning}.`)].join(" "));
      mark(result, "data-level", warnings.length ? "warn" : "good");
      this.items = this.items.filter((other) => other.id !== item.id);
      this.key = "";
      this.show();
    } catch (error) {
      sayOrHide(result, `#${item.id}: ${error.message}. ${error.hint ?? ""}`);
      mark(result, "data-level", "bad");
      this.report(error);
    }
  }
}
