// What is held, with its changes in words, and the two ways on: apply it again, or forget it.

import { ask, of } from "./api.js";
import { by, el, list, mark, say, sayOrHide, show } from "./dom.js";
import { REASONS, count, number, place, time } from "./words.js";

/** Lines of a held thing that are shown before the operator asks for all. */
const FIRST = 12;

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

export class HeldPanel {
  constructor(report) {
    this.report = report;
    this.details = new Map();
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
      this.details.clear();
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
    const none = this.items.length ? [] : [{ id: "none" }];
    const items = [...this.items, ...none];
    list(by("held"), items, (item) => `${this.database} ${item.id}`, (item) => this.make(item), () => {});
  }

  make(item) {
    if (item.id === "none") return el("li", "nothing", "Nothing is held.");
    const lines = el("ul", "lines mono");
    const more = el("button", "quiet", "Show its changes");
    const replay = el("button", "", "Replay");
    const discard = el("button", "quiet", "Discard");
    for (const button of [more, replay, discard]) button.type = "button";
    mark(more, "aria-expanded", "false");
    mark(replay, "aria-label", `Replay held ${item.id}`);
    mark(discard, "aria-label", `Discard held ${item.id}`);
    show(lines, false);
    const title = el("p", "held-title", `#${item.id} · ${count(item.changes, "change", "changes")} at version ${number(place(item.position).version)}`);
    const why = el("p", "hint", `${REASONS[item.reason] ?? item.reason}; held ${item.at.slice(0, 10)} ${time(item.at)}`);
    more.onclick = () => this.open(item, lines, more);
    replay.onclick = () => this.decide(item, "replay");
    discard.onclick = () => this.decide(item, "discard");
    return el("li", "", title, why, el("div", "row", more, replay, discard), lines);
  }

  async detail(id) {
    if (!this.details.has(id)) {
      const { detail } = await ask(of(this.database, `held/${id}`));
      this.details.set(id, detail);
    }
    return this.details.get(id);
  }

  async open(item, lines, more) {
    const opens = lines.hidden;
    try {
      const detail = opens ? await this.detail(item.id) : [];
      lines.replaceChildren(...detail.map((line) => el("li", "", line)));
    } catch (error) {
      lines.replaceChildren(el("li", "", error.message));
    }
    show(lines, opens);
    mark(more, "aria-expanded", opens);
    say(more, opens ? "Hide its changes" : "Show its changes");
  }

  async decide(item, what) {
    const detail = await this.detail(item.id).catch(() => []);
    const rest = detail.length - FIRST;
    const lines = rest > 0 ? [...detail.slice(0, FIRST), `… and ${count(rest, "line", "lines")} more`] : detail;
    const replays = what === "replay";
    const agreed = await sure({
      title: replays ? `Apply held #${item.id} again?` : `Forget held #${item.id}?`,
      text: replays
        ? "It becomes a new commit at the writer, or nothing happens and the node reports the conflict."
        : "Its changes are gone for good: nothing else keeps them.",
      lines, yes: replays ? "Replay it" : "Discard it", danger: !replays,
    });
    if (!agreed) return;
    const result = by("held-result");
    try {
      const { position } = await ask(of(this.database, `held/${item.id}/${what}`), { method: "POST", patient: true });
      sayOrHide(result, replays ? `#${item.id} was applied again, at version ${number(place(position).version)}.` : `#${item.id} was discarded.`);
      mark(result, "data-level", "good");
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
