// Lines over the last ten minutes, drawn as SVG: one scale, a cursor that tells the values of a second.

import { el, mark, redraw, svg } from "./dom.js";
import { time } from "./format.js";

const HEIGHT = 104;
const EDGE = { left: 48, right: 8, top: 8, bottom: 20 };
/** What the node keeps, and no chart goes beyond. */
export const LONGEST = 600_000;
/** How long a time a chart shows, each with its marks: the shortest that has room for every sample. */
const SPANS = [[60_000, 15_000, "s"], [120_000, 30_000, "s"], [300_000, 60_000, "min"], [LONGEST, 120_000, "min"]];
/** Samples further apart than this are not joined. */
export const GAP = 3500;
const RECENT = 10_000;
/** The first time label begins at its mark, and the others are centred on theirs. So they need one and a half widths. */
const LABEL_ROOM = 76;

/** The time that charts of these samples show. */
export function spanOf(samples, now) {
  const age = now - (samples[0]?.at ?? now);
  return SPANS.find(([span]) => age <= span * 1.02) ?? SPANS.at(-1);
}

/** A scale from zero to a round number above all. */
function linear(most, least) {
  const top = Math.max(most, least);
  const unit = 10 ** Math.floor(Math.log10(top));
  const max = [1, 2, 5, 10].map((n) => n * unit).find((n) => n >= top * 0.999);
  return { ticks: [0, max / 2, max], part: (value) => Math.min(1, value / max) };
}

/** A scale of powers of ten: what is usual and what is rare show both. */
function decades(most, few) {
  const from = Math.floor(Math.log10(Math.max(few, 1e-3)));
  const needed = Math.max(Math.ceil(Math.log10(Math.max(most, 1e-3))) - from, 1);
  // Only every other decade of a tall scale has a line, and the top must be one of them.
  const to = from + needed + (needed > 2 ? needed % 2 : 0);
  const ticks = Array.from({ length: to - from + 1 }, (_, i) => 10 ** (from + i));
  const part = (value) => Math.max(0, Math.min(1, (Math.log10(Math.max(value, 1e-6)) - from) / (to - from)));
  return { ticks: ticks.length > 3 ? ticks.filter((_, i) => i % 2 === 0) : ticks, part };
}

/** A chart of `series`: each a name with {} for its value, and what it takes from a sample (null for nothing). */
export class Chart {
  constructor({ title, series, format, log = false, least = 1 }) {
    Object.assign(this, { series, format, log, least, samples: [] });
    this.drawing = svg("svg", { role: "img", tabindex: "0", height: HEIGHT });
    this.grid = svg("g", { class: "chart-grid" });
    this.lines = series.map((_, i) => svg("path", { class: `line line-${i}` }));
    this.area = svg("path", { class: "area" });
    this.cursor = svg("line", { class: "cursor", y1: EDGE.top, y2: HEIGHT - EDGE.bottom, visibility: "hidden" });
    this.drawing.append(this.grid, this.area, ...this.lines, this.cursor);
    this.readout = el("p", "readout");
    this.figure = el("figure", "chart", el("figcaption", "", title), this.readout, this.drawing);
    this.title = title;
    this.listen();
  }

  listen() {
    const { drawing } = this;
    drawing.addEventListener("pointermove", (event) => {
      const box = drawing.getBoundingClientRect();
      const part = (event.clientX - box.left - EDGE.left) / (this.width - EDGE.left - EDGE.right);
      this.pointAt(this.now - this.span * (1 - part));
    });
    drawing.addEventListener("pointerleave", () => this.pointAt(null));
    drawing.addEventListener("blur", () => this.pointAt(null));
    drawing.addEventListener("keydown", (event) => {
      const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (!step || !this.samples.length) return;
      event.preventDefault();
      const at = this.pointed ?? this.now;
      this.pointAt(at + step * 1000 * (event.shiftKey ? 30 : 1));
    });
  }

  pointAt(at) {
    this.pointed = at === null ? null : Math.max(this.now - this.span, Math.min(this.now, at));
    this.tell();
  }

  across(at) {
    return EDGE.left + (this.width - EDGE.left - EDGE.right) * (1 - (this.now - at) / this.span);
  }

  /** Draws these samples, as wide as there is room, what is now at the right edge. */
  draw(samples, now, [span, every, unit]) {
    const width = Math.max(200, this.figure.clientWidth);
    Object.assign(this, { samples, now, span, every, unit, width });
    mark(this.drawing, "viewBox", `0 0 ${width} ${HEIGHT}`);
    const values = this.series.flatMap(({ take }) => samples.map(take)).filter((v) => v !== null);
    const most = values.reduce((a, b) => Math.max(a, b), 0);
    const few = values.reduce((a, b) => (b > 0 ? Math.min(a, b) : a), most || 1);
    const scale = this.log ? decades(most || 1, few) : linear(most, this.least);
    const up = (value) => HEIGHT - EDGE.bottom - (HEIGHT - EDGE.top - EDGE.bottom) * scale.part(value);
    this.drawGrid(scale, up);
    this.series.forEach(({ take }, i) => mark(this.lines[i], "d", this.path(take, up)));
    mark(this.area, "d", this.series.length === 1 ? this.path(this.series[0].take, up, up(0)) : "");
    this.tell();
  }

  drawGrid(scale, up) {
    const key = [...scale.ticks, this.width, this.span].join();
    if (this.gridKey === key) return;
    this.gridKey = key;
    const lines = scale.ticks.flatMap((tick) => [
      svg("line", { x1: EDGE.left, x2: this.width - EDGE.right, y1: up(tick), y2: up(tick) }),
      svg("text", { x: EDGE.left - 6, y: up(tick) + 4, "text-anchor": "end" }, this.format(tick)),
    ]);
    const step = this.every * Math.ceil(LABEL_ROOM / (this.across(this.every) - this.across(0)));
    const marks = Array.from({ length: Math.ceil(this.span / step) }, (_, i) => this.span - i * step);
    const times = marks.map((ago) => svg("text",
      { x: this.across(this.now - ago), y: HEIGHT - 5, "text-anchor": ago === this.span ? "start" : "middle" },
      `−${ago / (this.unit === "s" ? 1000 : 60_000)} ${this.unit}`));
    this.grid.replaceChildren(...lines, ...times);
  }

  path(take, up, base) {
    let drawn = "";
    let last = null;
    const close = () => (base !== undefined && last ? `L${last.x} ${base}` : "");
    for (const sample of this.samples) {
      const value = take(sample);
      if (value === null || sample.at < this.now - this.span) continue;
      const x = this.across(sample.at).toFixed(1);
      const y = up(value).toFixed(1);
      const joined = last && sample.at - last.at <= GAP;
      if (joined) drawn += `L${x} ${y}`;
      else drawn += `${close()}M${x} ${base ?? y}${base === undefined ? "h.1" : `L${x} ${y}`}`;
      last = { at: sample.at, x };
    }
    return drawn + close();
  }

  /** Says in words what the cursor points at, or what is now. */
  tell() {
    const at = this.pointed ?? this.now;
    const near = this.samples.findLast((sample) => sample.at <= at + 500);
    const visible = this.pointed != null && near;
    mark(this.cursor, "visibility", visible ? "visible" : "hidden");
    if (visible) {
      const x = this.across(near.at);
      mark(this.cursor, "x1", x);
      mark(this.cursor, "x2", x);
    }
    const parts = this.series.map(({ name, take }) => {
      // A latency exists only for seconds in which something ran, so the newest one stands for now.
      const sample = visible ? near : this.samples.findLast((one) => take(one) !== null && one.at > at - RECENT);
      const value = sample ? take(sample) : null;
      return name.replace("{}", value === null ? "–" : this.format(value));
    });
    const when = visible ? [time(near.at)] : [];
    redraw(this.readout, [when, parts], () => [...when, ...parts.map((part, i) => el("span", `key key-${i}`, part))]);
    const text = [...when, ...parts].join(", ");
    mark(this.drawing, "aria-label", `${this.title}, over time; ${text}. Arrow keys move in time.`);
  }
}
