// Elements. Whatever comes from a node is inserted as text, never as markup, because others write names, values and errors.

const SVG = "http://www.w3.org/2000/svg";

export const by = (id) => document.getElementById(id);

/** An element with a class, and texts or other elements in it. */
export function el(tag, className, ...inside) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...inside);
  return made;
}

export function svg(tag, attributes = {}, ...inside) {
  const made = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...inside);
  return made;
}

export const button = (label, className, onclick) => Object.assign(el("button", className, label), { type: "button", onclick });

export const link = (text, href) => Object.assign(el("a", "", text), { href });

export const heading = (scope, ...inside) => Object.assign(el("th", "", ...inside), { scope });

/** A box that scrolls sideways, also by keyboard. */
export function scrolling(label, content) {
  return Object.assign(el("div", "scroll", content), { tabIndex: 0, role: "region", ariaLabel: label });
}

/** The parts of a node's sentence, with what stands between backticks as code. */
export function prose(text) {
  return text.split("`").map((part, i) => (i % 2 ? el("code", "", part) : part));
}

/** Sets a text only if it differs, so that a screen reader does not repeat it. */
export function say(element, text) {
  const next = String(text ?? "");
  if (element.textContent !== next) element.textContent = next;
}

export function show(element, visible) {
  if (element.hidden === Boolean(visible)) element.hidden = !visible;
}

export function sayOrHide(element, text) {
  say(element, text);
  show(element, text);
}

export function mark(element, name, value) {
  if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
}

/** Disables a button without taking the keyboard's focus from it. Its handler must check `isEnabled`. */
export const enable = (element, enabled) => mark(element, "aria-disabled", !enabled);

export const isEnabled = (element) => element.getAttribute("aria-disabled") !== "true";

/** Sets a field when `value` changes. In between, the field keeps what the operator types. */
export function setValue(field, value) {
  if (field.given !== value) field.value = field.given = value;
}

/** Builds the children again if `model` has changed. */
export function redraw(parent, model, build) {
  const key = JSON.stringify(model);
  if (parent.drawn === key) return;
  parent.drawn = key;
  parent.replaceChildren(...build(model));
}

/** Keeps one child for each item, in order. A child is made once, so it keeps the focus while it is filled again. */
export function list(parent, items, keyOf, make, fill) {
  const kept = (parent.childrenByKey ??= new Map());
  const wanted = new Set(items.map(keyOf));
  for (const [key, child] of kept) {
    if (!wanted.has(key)) {
      if (child.contains(document.activeElement)) by("main").focus({ preventScroll: true });
      child.remove();
      kept.delete(key);
    }
  }
  let place = parent.firstElementChild;
  for (const item of items) {
    const key = keyOf(item);
    if (!kept.has(key)) kept.set(key, make(item));
    const child = kept.get(key);
    fill?.(child, item);
    if (child === place) place = place.nextElementSibling;
    else parent.insertBefore(child, place);
  }
}

/** Shows sentences in the list `id`. Each is a text or `{ text, level }`, and empty ones are left out. */
export function showNotes(id, notes) {
  const shown = notes.filter(Boolean).map((note) => (note.text ? note : { text: note, level: "" }));
  list(by(id), [...shown.keys()], (i) => i, () => el("li"), (item, i) => {
    mark(item, "class", shown[i].level ?? "");
    redraw(item, shown[i].text, prose);
  });
}

/** A cell is a text, or `{ text, level, href }`. */
function fillCell(cell, content) {
  const { text, level = "", href } = typeof content === "object" ? content : { text: content };
  mark(cell, "data-level", level);
  redraw(cell, [text, href], () => [href ? link(text, href) : text]);
}

/** Fills the table body `id`, or hides its box. A row is `{ key, cells, buttons }`; `buttons()` fills the last column. */
export function showRows(id, rows) {
  const heads = [...by(id).parentElement.querySelectorAll("th")];
  const cell = (head) => {
    const made = el("td", head.className);
    // On a phone, a row may be shown as a list, with these titles.
    made.dataset.title = head.textContent;
    return made;
  };
  const make = ({ buttons }) => {
    const row = el("tr", "", ...heads.map(cell));
    if (buttons) row.lastElementChild.append(...buttons());
    return row;
  };
  show(by(id).closest(".scroll"), rows.length > 0);
  list(by(id), rows, ({ key }) => key, make, (row, { cells }) => cells.forEach((cell, i) => fillCell(row.cells[i], cell)));
}
