// Requests to the node that this page came from.

const TOKEN_KEY = "syncline-token";
const TIMEOUT = 8000;

/** An error that the node has answered with. */
export class Refusal extends Error {
  constructor(status, error) {
    super(error.message || `the node answered ${status}`);
    this.status = status;
    this.code = error.code || "";
    this.hint = error.hint || "";
  }
}

export const token = {
  kept: () => sessionStorage.getItem(TOKEN_KEY),
  keep: (text) => sessionStorage.setItem(TOKEN_KEY, text),
};

/** A change whose answer is lost may have happened. */
function lost(method) {
  return new Error(method === "GET" ? "the node does not answer" : "the node did not answer, so the outcome is unknown");
}

async function send(path, { method = "GET", body, patient = false }) {
  const headers = {};
  if (token.kept()) headers.authorization = `Bearer ${token.kept()}`;
  if (method !== "GET") headers["content-type"] = "application/json";
  const signal = patient ? undefined : AbortSignal.timeout(TIMEOUT);
  const options = { method, headers, signal, body: body && JSON.stringify(body), cache: "no-store", credentials: "omit", redirect: "error" };
  const response = await fetch(path, options).catch(() => Promise.reject(lost(method)));
  if (response.ok) return response;
  const answer = await response.json().catch(() => ({}));
  throw new Refusal(response.status, answer.error ?? {});
}

/** Returns the answer's JSON. A `patient` request has no timeout. */
export async function ask(path, options = {}) {
  const response = await send(path, options);
  return response.json().catch(() => Promise.reject(lost(options.method ?? "GET")));
}

export const post = (path, body = {}) => ask(path, { method: "POST", body, patient: true });

/** Posts `body`, and passes the answer's progress lines to `onProgress`. Returns its last line. */
export async function postWithProgress(path, body, onProgress) {
  const response = await send(path, { method: "POST", body, patient: true });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read().catch(() => ({ done: true }));
    if (done) throw lost("POST");
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines.map((text) => JSON.parse(text))) {
      if (line.type === "error") throw new Refusal(response.status, line.error);
      if (line.type !== "progress") return line;
      onProgress(line);
    }
  }
}

/** The path of one of a database's routes. */
export const of = (database, rest) => `/v1/databases/${encodeURIComponent(database)}/${rest}`;

/** JavaScript would make the real 1.0 an integer. */
function keepReals(key, value, { source = "" } = {}) {
  return Array.isArray(this) && Number.isInteger(value) && /[.e]/i.test(source) ? { real: source } : value;
}

/** Runs one statement that only reads. */
export async function query(database, sql, rows = 1000) {
  const response = await send(of(database, "query"), { method: "POST", body: { sql, rows }, patient: true });
  return JSON.parse(await response.text(), keepReals);
}

/** Keeps the answer to a request that is too costly for every turn of the loop. */
export class Cached {
  constructor() {
    this.expire();
  }

  /** Calls `load` if `key` has changed, or the answer is older than `maxAge`. A refusal is kept as `error`. */
  async refresh(key, maxAge, load) {
    if (key === this.key && Date.now() - this.loadedAt < maxAge) return;
    let [value, error] = [];
    try {
      value = await load();
    } catch (failure) {
      if (!(failure instanceof Refusal) || failure.status === 401) throw failure;
      error = failure;
    }
    Object.assign(this, { key, value, error, loadedAt: Date.now() });
  }

  /** The answer, unless it is for another key. */
  get(key) {
    return key === this.key ? this : {};
  }

  expire() {
    this.loadedAt = -Infinity;
  }
}
