// The nodes of a database as a picture: who writes, where to, who follows, and how it is with each.

import { copyLevel } from "./cluster.js";
import { mark, svg } from "./dom.js";
import { followerState } from "./followers.js";
import { AWAY_MS, ago, followersOf, isAway, levelOf, number, place, readersOf } from "./words.js";

const BOX = { width: 190, height: 78 };
const STORE = { width: 104, height: 62 };
/** More readers than this are in the table only. */
const MOST = 6;

const cut = (text, length) => (text.length > length ? `${text.slice(0, length - 1)}…` : text);

/** What there is to draw: nodes with what to write on them, and how it is with them. */
function nodesOf(database, node, comparison, now) {
  const mine = { name: node, sub: `version ${number(place(database.position).version)}`, here: true };
  const does = database.replication ? "leads" : "writes";
  if (database.managed) return ofCluster(database.managed, node);
  if (database.role === "writer") {
    const all = [...followersOf(database).map(ofFollower), ...readersOf(database).map((reader) => ({ name: reader.node, ...ofReader(reader, now) }))];
    const readers = all.slice(0, MOST);
    const hidden = all.length - readers.length;
    return { writer: { ...mine, ...ofState(database, does) }, readers, hidden };
  }
  const writer = database.writer && {
    name: database.writer.replace(/^https?:\/\//, ""), sub: `version ${number(database.source_version)}`,
    level: comparison?.error ? "away" : "good", verdict: comparison?.error ? "no answer" : does,
  };
  return { writer: writer || { name: "no writer known", sub: "", level: "away", verdict: "" }, readers: [{ ...mine, ...ofThis(database, comparison) }], hidden: 0 };
}

/** In a cluster every node knows all members. */
function ofCluster({ leader, members }, node) {
  const boxes = members.map((copy) => ({
    name: copy.node, here: copy.node === node, sub: copy.version === null ? "" : `version ${number(copy.version)}`,
    level: copy.state === "down" ? "away" : copyLevel(copy, leader), verdict: copy.state,
  }));
  const writer = boxes.find(({ name }) => name === leader) ?? { name: "no leader", sub: "", level: "away", verdict: "" };
  const others = boxes.filter((one) => one !== writer);
  return { writer, readers: others.slice(0, MOST), hidden: Math.max(0, others.length - MOST) };
}

function ofFollower(follower) {
  const { level, text } = followerState(follower, AWAY_MS);
  const sub = follower.confirmed === null ? "nothing confirmed" : `confirmed ${number(follower.confirmed)}`;
  const verdict = follower.behind > 0 ? `${text}, ${number(follower.behind)} behind` : text;
  return { name: follower.node, sub, level: level === "warn" ? "away" : level, verdict };
}

function ofReader(reader, now) {
  const sub = `version ${number(place(reader.position).version)}, ${ago(reader.seen, now)}`;
  if (reader.agrees === false) return { sub, level: "bad", verdict: "another history" };
  if (isAway(reader, now)) return { sub, level: "away", verdict: `last seen ${ago(reader.seen, now)}` };
  if (reader.behind > 0) return { sub, level: "busy", verdict: `${number(reader.behind)} behind` };
  return { sub, level: "good", verdict: reader.agrees ? "same history" : "in step" };
}

/** How it is with this node: its state, or what it does if that is well. */
function ofState({ state }, does) {
  return { level: levelOf(state), verdict: state === "ok" ? does : state };
}

function ofThis(database, comparison) {
  const found = { true: "equal", false: "different" }[comparison?.equal];
  const verdict = ofState(database, found ?? "follows");
  return verdict.verdict === "different" ? { ...verdict, level: "bad" } : verdict;
}

/** Where everything goes, in a row or one below the other. */
function layout(width, readers) {
  const wide = width >= 620;
  const gap = 16;
  if (wide) {
    const height = Math.max(1, readers) * (BOX.height + gap) + gap;
    const middle = height / 2 - BOX.height / 2;
    const reader = (i) => ({ x: width - BOX.width - 2, y: gap + i * (BOX.height + gap) });
    return { wide, width, height: Math.max(height, 110), writer: { x: 2, y: Math.max(middle, 24) }, store: { x: (width - STORE.width) / 2, y: Math.max(middle, 24) + (BOX.height - STORE.height) / 2 }, reader: (i) => readers === 1 ? { x: width - BOX.width - 2, y: Math.max(middle, 24) } : reader(i) };
  }
  const center = (w) => (width - w) / 2;
  const below = 2 * (BOX.height + 34);
  return { wide, width, height: below + Math.max(1, readers) * (BOX.height + gap), writer: { x: center(BOX.width), y: 2 }, store: { x: center(STORE.width), y: BOX.height + 34 }, reader: (i) => ({ x: center(BOX.width), y: below + i * (BOX.height + gap) }) };
}

function box(node, { x, y }) {
  return svg("g", { class: `box level-${node.level}${node.here ? " here" : ""}`, transform: `translate(${x} ${y})` },
    svg("rect", { width: BOX.width, height: BOX.height, rx: 10 }),
    svg("circle", { cx: 18, cy: 21, r: 5, class: "lamp" }),
    svg("text", { x: 32, y: 26, class: "box-name" }, cut(node.name, node.here ? 11 : 19)),
    svg("text", { x: 32, y: 46, class: "box-sub" }, cut(node.sub, 24)),
    svg("text", { x: 32, y: 65, class: "box-verdict" }, cut(node.verdict, 24)),
    ...(node.here ? [svg("text", { x: BOX.width - 12, y: 25, class: "box-here", "text-anchor": "end" }, "this node")] : []));
}

function store({ x, y }, name) {
  const { width, height } = STORE;
  const bow = 9;
  return svg("g", { class: "store", transform: `translate(${x} ${y})` },
    svg("path", { d: `M0 ${bow}v${height - 2 * bow}a${width / 2} ${bow} 0 0 0 ${width} 0v${2 * bow - height}` }),
    svg("ellipse", { cx: width / 2, cy: bow, rx: width / 2, ry: bow }),
    svg("text", { x: width / 2, y: height / 2 + 8, "text-anchor": "middle" }, name),
    svg("text", { x: width / 2, y: height / 2 + 21, "text-anchor": "middle", class: "box-sub" }, "rows + log"));
}

function wire(d, level, moves) {
  return svg("path", { d, class: `wire level-${level}${moves && level !== "away" ? " moves" : ""}` });
}

/** From the end of one to the beginning of the other. */
function direct(from, to, wide) {
  const bend = wide ? (to.x - from.x) / 2 : (to.y - from.y) / 2;
  return wide
    ? `M${from.x} ${from.y}C${from.x + bend} ${from.y} ${to.x - bend} ${to.y} ${to.x} ${to.y}`
    : `M${from.x} ${from.y}C${from.x} ${from.y + bend} ${to.x} ${to.y - bend} ${to.x} ${to.y}`;
}

/** On a narrow page, down the left side: past the boxes above the `i`th, and past the wires to those. */
function aside(store, box, i) {
  const [x, bow] = [box.x - 4 - 7 * i, 6];
  const [from, to] = [store.y + STORE.height - 8 - 8 * i, box.y + BOX.height / 2];
  return `M${store.x} ${from}H${x + bow}Q${x} ${from} ${x} ${from + bow}V${to - bow}Q${x} ${to} ${x + bow} ${to}H${box.x}`;
}

/** Draws the picture anew, if it is another one. */
export function drawPicture(parent, database, node, comparison, now, moves) {
  const { writer, readers, hidden } = nodesOf(database, node, comparison, now);
  const width = Math.max(280, Math.min(parent.clientWidth || 800, 1000));
  const key = JSON.stringify([writer, readers, hidden, width, moves]);
  if (parent.drawn === key) return hidden;
  parent.drawn = key;
  const at = layout(width, readers.length);
  const side = ({ x, y }, size, end) => at.wide
    ? { x: x + (end ? size.width : 0), y: y + size.height / 2 }
    : { x: x + size.width / 2, y: y + (end ? size.height : 0) };
  const toReader = (i) => at.wide || i === 0
    ? direct(side(at.store, STORE, true), side(at.reader(i), BOX, false), at.wide)
    : aside(at.store, at.reader(i), i);
  const drawing = svg("svg", { viewBox: `0 0 ${at.width} ${at.height}`, width: at.width, height: at.height, role: "img" },
    wire(direct(side(at.writer, BOX, true), side(at.store, STORE, false), at.wide), writer.level, moves),
    ...readers.map((reader, i) => wire(toReader(i), reader.level, moves)),
    box(writer, at.writer), store(at.store, database.replication ? "leader's disk" : "backing"), ...readers.map((reader, i) => box(reader, at.reader(i))));
  const words = [writer, ...readers].map((one) => `${one.name}, ${one.sub}, ${one.verdict}`).join("; ");
  mark(drawing, "aria-label", `${database.replication ? "Leader and followers" : "Writer, backing database and readers"}: ${words}`);
  parent.replaceChildren(drawing);
  return hidden;
}
