// A cell's value: short in its table, marked where it differs from another one, and whole in a dialog.
//
// A value is { type, text, bytes }. The text of a blob is its hexadecimal digits. `isCut` means that the node has sent
// only the beginning, and then `hash` names the value for a second request.

import { describe } from "./actions.js";
import { button, by, el, say } from "./dom.js";
import { count } from "./format.js";

/** The characters that a table shows. Those of a blob are enough for a SHA-256. */
const SHOWN = { text: 200, blob: 64 };
/** The equal characters that are shown before a difference. */
const CONTEXT = 20;

const NULL = { type: "null", text: "NULL" };
const numeric = (text) => ({ type: "number", text });

function blobOf(base64) {
  const content = Uint8Array.fromBase64(base64);
  return { type: "blob", text: content.toHex(), bytes: content.length };
}

/** A value of a query or of a conflict. */
export function plainValue(value) {
  if (value === null) return NULL;
  if (typeof value === "string") return { type: "text", text: value };
  if (typeof value === "number") return numeric(String(value));
  if ("integer" in value || "real" in value) return numeric(value.integer ?? value.real);
  const start = "text" in value ? { type: "text", text: value.text } : blobOf(value.base64);
  return value.bytes ? { ...start, bytes: value.bytes, hash: value.hash, isCut: true } : start;
}

/** A value of a held write, as Hrana writes it. */
export function typedValue({ type, value, base64 }) {
  if (type === "null") return NULL;
  if (type === "blob") return blobOf(base64);
  if (type === "text") return { type, text: value };
  return numeric(type === "float" && /^-?\d+$/.test(value) ? `${value}.0` : String(value));
}

/** Moves back to the start of a byte or of a character. */
function boundary({ type, text }, at) {
  if (type === "blob") return at - (at % 2);
  return /[\udc00-\udfff]/.test(text[at] ?? "") ? at - 1 : at;
}

/** Where `value` begins and ends to differ from `other`. Nothing if they are equal. */
function difference(value, other) {
  if (!other || (value.type === other.type && value.text === other.text)) return undefined;
  const [own, others] = [value.text, other.text];
  if (value.type !== other.type || !(value.type in SHOWN)) return [0, own.length];
  const shorter = Math.min(own.length, others.length);
  let [start, tail] = [0, 0];
  while (start < shorter && own[start] === others[start]) start++;
  while (start + tail < shorter && own.at(-1 - tail) === others.at(-1 - tail)) tail++;
  const end = own.length - tail;
  return [boundary(value, start), boundary(value, end) === end ? end : end + 1];
}

/** The text between `from` and `to`, with a mark on `differing`. */
function marked(text, differing, [from, to], escape = String) {
  const part = (start, end) => escape(text.slice(Math.max(start, from), Math.min(end, to)));
  if (!differing) return [part(from, to)];
  return [part(from, differing[0]), el("mark", "", part(...differing)), part(differing[1], to)];
}

const sizeOf = ({ text, bytes }) => count(bytes ?? new TextEncoder().encode(text).length, "byte");

/** The value that the dialog shows or waits for. */
let opened;

async function openWhole(value, { other, title, loadWhole }) {
  const fill = (shown, note) => {
    if (opened !== value) return;
    say(by("value-note"), `A ${value.type} of ${sizeOf(value)}${value.type === "blob" ? ", in hexadecimal" : ""}. ${note}`);
    by("value-text").replaceChildren(...marked(shown.text, difference(shown, other), [0, Infinity]));
    by("value-text").querySelector("mark")?.scrollIntoView({ block: "center" });
  };
  opened = value;
  say(by("value-title"), title);
  by("value").showModal();
  if (!value.isCut) return fill(value, "");
  if (!value.hash) return fill(value, "This is only its beginning, because it is too large for a browser. Read it with a SQL client.");
  fill(value, "Reading the rest…");
  try {
    const whole = await loadWhole(value.hash);
    if (whole) fill(plainValue(whole), "");
    else fill(value, "This is only its beginning, because the query no longer returns this value.");
  } catch (error) {
    fill(value, `This is only its beginning. ${describe(error)}`);
  }
}

/** The parts of a cell. A long value is shown from just before its difference from `other`, with a button that opens it.
 *  `isQuoted` tells the text "1" from the number. */
export function showValue(value, options) {
  const { type, text } = value;
  const differing = difference(value, options.other);
  const length = SHOWN[type] ?? Infinity;
  const isLate = text.length > length && differing?.[0] > length - CONTEXT;
  const from = isLate ? boundary(value, differing[0] - CONTEXT) : 0;
  const to = Math.min(text.length, boundary(value, from + Math.min(length, text.length)));
  const quotes = type === "blob" ? ["x'", "'"] : type === "text" && options.isQuoted ? ['"', '"'] : ["", ""];
  const escape = quotes[0] === '"' ? (part) => JSON.stringify(part).slice(1, -1) : String;
  const shown = el("span", type, quotes[0], from ? "…" : "", ...marked(text, differing, [from, to], escape), to < text.length ? "…" : "", quotes[1]);
  if (to - from === text.length) return [shown];
  const opener = button(`Open ${sizeOf(value)}`, "quiet open", () => openWhole(value, options));
  return [shown, " ", opener];
}

by("value-close").onclick = () => by("value").close();
