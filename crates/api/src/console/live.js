// An answer that follows the database while it is on the page. The loop does not wait for it.

import { CHANGED } from "./actions.js";
import { time } from "./format.js";

/** Between two loads, the node rests so many times as long as it has worked. */
const REST = 9;
/** An answer that the database has overtaken counts as current for so long. */
const GRACE = 6000;

/** Whether asking again may give another answer, even if the database stays as it is. */
const isPassing = ({ status }) => !status || status === 429 || status >= 500;

export class Live {
  /** `pause` is the shortest time between two loads. */
  constructor(pause = 1500) {
    this.pause = pause;
    this.forget();
  }

  /** Calls `load` at once for a new `key`, and after a pause for a new `version`. Returns what there is now for `key`:
   *  `value` or `error`, and as `note` a sentence if that value is out of date. */
  get(key, version, load) {
    if (key !== this.state.key) this.state = { key, notBefore: 0 };
    const { state } = this;
    const isOvertaken = state.version !== version;
    if (!isOvertaken) state.currentAt = Date.now();
    if ((isOvertaken || (state.error && isPassing(state.error))) && Date.now() >= state.notBefore) this.#load(state, version, load);
    const isOld = state.value && isOvertaken && Date.now() - state.currentAt > GRACE;
    return { value: state.value, error: state.error, note: isOld ? `This is from ${time(state.currentAt)}, and the database has changed since.` : "" };
  }

  async #load(state, version, load) {
    const began = Date.now();
    state.notBefore = Infinity;
    const answer = await load().then((value) => ({ value, error: undefined }), (error) => ({ value: undefined, error }));
    Object.assign(state, answer, { version, currentAt: began, notBefore: Date.now() + Math.max(this.pause, REST * (Date.now() - began)) });
    if (state === this.state) dispatchEvent(new Event(CHANGED));
  }

  forget() {
    this.state = {};
  }
}
