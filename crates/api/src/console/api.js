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
  // The browser would refuse such a header, and the node would seem not to answer.
  if (/[^!-~]/.test(token.kept() ?? "")) throw new Refusal(401, { message: "the token is wrong: it has a space, a curly quote or another character that no token has" });
  if (token.kept()) headers.authorization = `Bearer ${token.kept()}`;
  if (method !== "GET") headers["content-type"] = "application/json";
  const signal = patient ? undefined : AbortSignal.timeout(TIMEOUT);
  const options = { method, headers, signal, body: body && JSON.stringify(body), cache: "no-store", credentials: "omit", redirect: "error" };
  const response = await fetch(path, options).catch(() => Promise.reject(lost(method)));
  if (response.ok) return response;
  const answer = await response.json().catch(() => ({}));
  throw new Refusal(response.status, answer.error ?? {});
}

/** JavaScript would make the real 1.0 an integer. */
function keepReals(key, value, { source = "" } = {}) {
  const isCell = Array.isArray(this) || key === "value";
  return isCell && Number.isInteger(value) && /[.e]/i.test(source) ? { real: source } : value;
}

/** Returns the answer's JSON. A `patient` request has no timeout, and `hasCells` keeps the types of plain values. */
export async function ask(path, options = {}) {
  const response = await send(path, options);
  const body = await response.text().catch(() => Promise.reject(lost(options.method ?? "GET")));
  return JSON.parse(body, options.hasCells ? keepReals : undefined);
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

export const pathOf = (database) => `/v1/databases/${encodeURIComponent(database)}`;

/** The path of one of a database's routes. */
export const of = (database, rest) => `${pathOf(database)}/${rest}`;

/** Runs one statement that only reads. The answer includes the `request`. */
export async function query(request) {
  const { database, sql, rows = 1000, whole } = request;
  return { ...(await ask(of(database, "query"), { method: "POST", body: { sql, rows, whole }, patient: true, hasCells: true })), request };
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
