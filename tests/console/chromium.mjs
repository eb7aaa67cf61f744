// Chromium without a window, driven over a pipe by its own protocol: no packages, no port that others reach.
//
//   fd 3 ──▶ {"id", "method", "params", "sessionId"}\0        fd 4 ◀── answers and events, each ended by \0

import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const OPTIONS = [
  "--headless=new", "--remote-debugging-pipe", "--disable-gpu", "--no-first-run", "--disable-extensions",
  "--no-default-browser-check", "--disable-background-networking", "--disable-component-update", "--disable-sync",
  "--disable-default-apps", "--metrics-recording-only", "--hide-scrollbars", "--disable-dev-shm-usage",
];

/** Milliseconds between the two clicks. A quick request has its answer by then. */
const DOUBLE_CLICK = 120;

export class Chromium {
  constructor(program, env = process.env) {
    this.profile = mkdtempSync(join(tmpdir(), "syncline-console-"));
    // Its sandbox needs what root in a container does not have. The pages are our own.
    const root = process.getuid?.() === 0 ? ["--no-sandbox"] : [];
    this.child = spawn(program, [...OPTIONS, ...root, `--user-data-dir=${this.profile}`, "about:blank"],
      { env, stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"] });
    this.waiting = new Map();
    this.listeners = new Map();
    this.last = 0;
    let rest = "";
    this.child.stdio[4].setEncoding("utf8").on("data", (piece) => {
      const messages = (rest + piece).split("\0");
      rest = messages.pop();
      messages.forEach((message) => this.take(JSON.parse(message)));
    });
    this.child.on("exit", (code) => this.waiting.forEach(({ no }) => no(new Error(`Chromium ended: ${code}`))));
  }

  take({ id, result, error, method, params, sessionId }) {
    if (id === undefined) return this.listeners.get(sessionId)?.(method, params);
    const { yes, no, what } = this.waiting.get(id);
    this.waiting.delete(id);
    if (error) no(new Error(`${what}: ${error.message}`));
    else yes(result);
  }

  send(method, params = {}, sessionId) {
    const id = ++this.last;
    this.child.stdio[3].write(`${JSON.stringify({ id, method, params, sessionId })}\0`);
    return new Promise((yes, no) => this.waiting.set(id, { yes, no, what: method }));
  }

  /** A page of its own: another context, with nothing kept from others. */
  async page() {
    const { browserContextId } = await this.send("Target.createBrowserContext");
    const { targetId } = await this.send("Target.createTarget", { url: "about:blank", browserContextId });
    const { sessionId } = await this.send("Target.attachToTarget", { targetId, flatten: true });
    const page = new Page(this, sessionId, browserContextId);
    await page.begin();
    return page;
  }

  async stop() {
    const ended = new Promise((over) => this.child.on("exit", over));
    await this.send("Browser.close").catch(() => {});
    const late = setTimeout(() => this.child.kill("SIGKILL"), 3000);
    await ended;
    clearTimeout(late);
    rmSync(this.profile, { recursive: true, force: true, maxRetries: 5 });
  }
}

export class Page {
  constructor(browser, session, context) {
    Object.assign(this, { browser, session, context, requests: [], complaints: [], dialogs: [] });
    browser.listeners.set(session, (method, params) => this.hear(method, params));
  }

  send(method, params) {
    return this.browser.send(method, params, this.session);
  }

  async begin() {
    for (const part of ["Page", "Runtime", "Log", "Network", "Audits"]) await this.send(`${part}.enable`);
    // A time in the browser's own zone would differ from the node's.
    await this.send("Emulation.setTimezoneOverride", { timezoneId: "Asia/Kolkata" });
  }

  /** An open page keeps asking its node, and draws the answer. */
  close() {
    return this.browser.send("Target.disposeBrowserContext", { browserContextId: this.context });
  }

  /** Keeps what the page asked for, and whatever went wrong in it. */
  hear(method, params) {
    if (method === "Network.requestWillBeSent") this.requests.push(params.request.url);
    if (method === "Runtime.exceptionThrown") this.complaints.push(params.exceptionDetails.exception?.description ?? params.exceptionDetails.text);
    if (method === "Runtime.consoleAPICalled" && ["error", "warning"].includes(params.type)) this.complaints.push(`console: ${params.args.map((a) => a.value ?? a.description).join(" ")}`);
    if (method === "Log.entryAdded" && params.entry.level === "error") this.complaints.push(`${params.entry.text} ${params.entry.url ?? ""}`);
    if (method === "Audits.issueAdded" && params.issue.code === "ContentSecurityPolicyIssue") this.complaints.push(`policy: ${JSON.stringify(params.issue.details)}`);
    if (method === "Page.javascriptDialogOpening") {
      this.dialogs.push(params.message);
      this.send("Page.handleJavaScriptDialog", { accept: true });
    }
  }

  async look({ width, height, dark }) {
    await this.send("Emulation.setDeviceMetricsOverride", { width, height, deviceScaleFactor: 1, mobile: width < 500 });
    await this.send("Emulation.setEmulatedMedia", { features: [{ name: "prefers-color-scheme", value: dark ? "dark" : "light" }] });
  }

  async open(url) {
    await this.send("Page.navigate", { url });
    await this.until(`document.readyState === "complete" && location.href.startsWith(${JSON.stringify(url)})`);
  }

  /** The value of an expression in the page. */
  async get(expression) {
    const { result, exceptionDetails } = await this.send("Runtime.evaluate", { expression, awaitPromise: true, returnByValue: true });
    if (exceptionDetails) throw new Error(`${expression}: ${exceptionDetails.exception?.description ?? exceptionDetails.text}`);
    return result.value;
  }

  /** Waits until an expression holds; its value. */
  async until(expression, within = 30_000) {
    const end = Date.now() + within;
    for (;;) {
      // A page that loads again has no document for a moment, and an element that is not drawn yet is null.
      const isEarly = (error) => /context|navigated|Cannot read properties of null/.test(error.message);
      const value = await this.get(expression).catch((error) => (isEarly(error) ? null : Promise.reject(error)));
      if (value) return value;
      if (Date.now() > end) throw new Error(`waited in vain for ${expression}; the page shows:\n${await this.get("document.body.innerText")}`);
      await sleep(50);
    }
  }

  /** The text of an element. */
  text(selector) {
    return this.get(`document.querySelector(${JSON.stringify(selector)})?.innerText`);
  }

  /** Clicks where the element is, as a person would: what lies above it gets the click. */
  async click(selector, times = 1) {
    const place = await this.until(`(() => {
      const element = document.querySelector(${JSON.stringify(selector)});
      if (!element || element.ariaDisabled === "true") return null;
      element.scrollIntoView({ block: "center", behavior: "instant" });
      const { x, y, width, height } = element.getBoundingClientRect();
      return width && { x: x + width / 2, y: y + height / 2 };
    })()`);
    for (let clickCount = 1; clickCount <= times; clickCount++) {
      if (clickCount > 1) await sleep(DOUBLE_CLICK);
      for (const type of ["mousePressed", "mouseReleased"]) await this.send("Input.dispatchMouseEvent", { type, ...place, button: "left", clickCount });
    }
  }

  doubleClick(selector) {
    return this.click(selector, 2);
  }

  /** Puts a text where the element has another. */
  async fill(selector, text) {
    await this.click(selector);
    await this.get(`document.querySelector(${JSON.stringify(selector)}).select()`);
    await this.send("Input.insertText", { text });
  }

  /** Chooses an option of a list, or sets the value of an input that takes no text. */
  async choose(selector, value) {
    await this.get(`(() => {
      const element = Object.assign(document.querySelector(${JSON.stringify(selector)}), { value: ${JSON.stringify(value)} });
      for (const type of ["input", "change"]) element.dispatchEvent(new Event(type));
    })()`);
  }

  /** Presses Tab until the element has the focus. */
  async tabTo(selector) {
    const focused = `document.activeElement.matches(${JSON.stringify(selector)})`;
    await this.until(`document.querySelector(${JSON.stringify(selector)})?.checkVisibility()`);
    for (let presses = 0; !(await this.get(focused)); presses++) {
      if (presses > 100) throw new Error(`the keyboard does not reach ${selector}`);
      await this.press("Tab");
    }
  }

  async press(key, modifiers = 0) {
    const code = { Tab: 9, Enter: 13, Escape: 27, Home: 36, ArrowLeft: 37 }[key];
    const text = key === "Enter" && !modifiers ? "\r" : undefined;
    for (const type of [text ? "keyDown" : "rawKeyDown", "keyUp"]) await this.send("Input.dispatchKeyEvent", { type, key, code: key, windowsVirtualKeyCode: code, modifiers, text: type === "keyUp" ? undefined : text });
  }

  /** Writes what is to be seen into a file, all of the page's height. */
  async shoot(path) {
    const { data } = await this.send("Page.captureScreenshot", { format: "png", captureBeyondViewport: true });
    writeFileSync(path, Buffer.from(data, "base64"));
  }
}
