// What an operator starts: the question before it, and the message after it.

import { post } from "./api.js";
import { button, by, enable, isEnabled, mark, prose, redraw, say, show } from "./dom.js";
import { sentence } from "./format.js";

/** Fired at `window` after an action, so that the loop asks the node at once. */
export const CHANGED = "syncline-changed";

/** The database that the page shows. */
let chosen;

/** A question about one database must not be answered while another is shown. */
export function setChosen(database) {
  if (database !== chosen) by("ask").close();
  chosen = database;
}

/** Asks in a dialog, unless the question is about a `database` that is no longer shown. Returns true for yes. */
export function confirmed({ database = chosen, title, text, content = [], yes, danger }) {
  if (database !== chosen) return false;
  const dialog = by("ask");
  say(by("ask-title"), title);
  say(by("ask-text"), text);
  by("ask-content").replaceChildren(...content);
  say(by("ask-yes"), yes);
  by("ask-yes").className = danger ? "danger" : "";
  dialog.showModal();
  by("ask-no").focus();
  return new Promise((answer) => {
    const close = (isYes) => {
      dialog.close();
      answer(isYes);
    };
    by("ask-yes").onclick = () => close(true);
    by("ask-no").onclick = () => close(false);
    // This event waits for the next frame, so it may belong to the previous question.
    dialog.onclose = () => dialog.open || answer(false);
  });
}

/** Shows a message in the element `id`, or hides the element if there is none. */
export function tell(id, level = "", text = "") {
  redraw(by(id), text, prose);
  mark(by(id), "data-level", level);
  show(by(id), text);
}

export const describe = (error) => sentence([error.message, error.hint].filter(Boolean).join("; "));

/** Shows what has become of an action, where the operator sees it. */
function report(id, level, text) {
  tell(id, level, text);
  by(id).scrollIntoView({ block: "nearest" });
}

/** Shows `doing` in the element `id` while `work` runs, and then the `[level, text]` that it returns, or its error. */
export async function perform(id, doing, work) {
  const database = chosen;
  report(id, "busy", doing);
  const [level, text] = await work().catch((error) => ["bad", describe(error)]);
  report(id, level, text && database !== chosen ? `In ${database}: ${text}` : text);
  dispatchEvent(new Event(CHANGED));
}

/** Makes a button run `work`, one run at a time. An error is shown in the element `result`. */
export function onClick(element, result, work) {
  element.onclick = async () => {
    if (!isEnabled(element)) return;
    enable(element, false);
    await Promise.try(work).catch((error) => report(result, "bad", describe(error)));
    enable(element, true);
  };
  return element;
}

/** A button that posts `body` to `path` once the operator has confirmed `text`, and then shows `done` in `result`.
 *  `recheck` throws if what the operator has confirmed has changed meanwhile. */
export function decision({ label, text, content = () => [], result, path, body, done, recheck = async () => {} }) {
  return onClick(button(label, "quiet"), result, async () => {
    if (!(await confirmed({ title: `${label}?`, text, content: content(), yes: label, danger: true }))) return;
    await perform(result, "Waiting for the node…", () => recheck().then(() => post(path, body)).then(() => ["good", done]));
  });
}

// The second click of a double click would repeat the action, or hit the button that has moved under the pointer.
addEventListener("click", (event) => {
  if (event.detail < 2 || !event.target.closest("button:not(.repeatable)")) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });
