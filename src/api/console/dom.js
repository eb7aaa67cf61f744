// Elements. Whatever comes from a node is put in as text, never as markup: names of tables, values and
// errors are written by others.

const SVG = "http://www.w3.org/2000/svg";

/** The element with this id. */
export const by = (id) => document.getElementById(id);

/** An element with a class, and a text or other elements in it. */
export function el(tag, className, ...inside) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...inside);
  return made;
}

/** An element of a drawing. */
export function svg(tag, attributes = {}, ...inside) {
  const made = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...inside);
  return made;
}

/** Sets a text, if it is another one: what did not change is not drawn again, nor read out. */
export function say(element, text) {
  const next = String(text ?? "");
  if (element.textContent !== next) element.textContent = next;
}

/** Says it, or hides the element if there is nothing to say. */
export function sayOrHide(element, text) {
  say(element, text);
  show(element, Boolean(text));
}

/** Shows or hides. */
export function show(element, visible) {
  if (element.hidden === visible) element.hidden = !visible;
}

/** Sets an attribute, if it is another one. */
export function mark(element, name, value) {
  if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
}

/** Keeps one child for each item, in order: made once, filled again and again. */
export function list(parent, items, keyOf, make, fill) {
  const kept = (parent.children_by_key ??= new Map());
  const wanted = new Set(items.map(keyOf));
  for (const [key, child] of kept) {
    if (!wanted.has(key)) {
      child.remove();
      kept.delete(key);
    }
  }
  let place = parent.firstElementChild;
  for (const item of items) {
    const key = keyOf(item);
    let child = kept.get(key);
    if (!child) {
      child = make(item);
      kept.set(key, child);
    }
    fill?.(child, item);
    if (child === place) place = place.nextElementSibling;
    else parent.insertBefore(child, place);
  }
}

/** Shows rows of texts in the table `id`, or hides its box. The first text is the row's key; `button` may give it one. */
export function showRows(id, rows, button) {
  const kinds = [...by(id).parentElement.querySelectorAll("th")].map((head) => head.className);
  const make = (row) => {
    const made = cells(kinds);
    if (button) made.lastElementChild.append(...button(row));
    return made;
  };
  show(by(id).closest(".scroll"), rows.length > 0);
  list(by(id), rows, ([key]) => key, make, (made, [, ...texts]) => texts.forEach((text, i) => say(made.children[i], text)));
}

/** A row of a table with so many cells, those of numbers marked. */
export function cells(kinds) {
  return el("tr", "", ...kinds.map((kind) => el("td", kind)));
}

/** A digest as something to look at: equal ones look equal. */
export function glyph(digest) {
  const drawn = svg("svg", { viewBox: "0 0 64 12", class: "digest-glyph", role: "img" });
  for (let i = 0; i < 16; i++) {
    const byte = parseInt(digest.slice(2 * i, 2 * i + 2), 16) || 0;
    const height = 3 + (9 * (byte & 15)) / 15;
    drawn.append(svg("rect", {
      x: i * 4, y: 12 - height, width: 3.2, height, rx: 0.6, class: `hue-${byte >> 5}`,
    }));
  }
  mark(drawn, "aria-label", `digest ${digest}`);
  return drawn;
}

/** Shows a digest's glyph, if it is another digest. */
export function showGlyph(parent, digest) {
  if (parent.dataset.digest === digest) return;
  parent.dataset.digest = digest;
  parent.replaceChildren(glyph(digest));
}
