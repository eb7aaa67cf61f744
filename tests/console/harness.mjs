// One test is one page. Every test also checks that no text became markup, and that the page asked only its own node.

import assert from "node:assert/strict";
import { join } from "node:path";
import { contrast, names, overflow, overprinted } from "./looks.mjs";

export const PHONE = { width: 360, height: 740 };
export const LAPTOP = { width: 1280, height: 800 };
/** These fire if they are ever taken for markup. */
export const EVIL = "<img src=x onerror=window.fired=1>";
export const EVIL_TABLE = `<img src=x onerror="window.fired='2'">&table=?`;

/** Words of the implementation, which an operator does not know. */
const JARGON = /\brungs?\b|\bcounts\b|99 of 100|proved equal|\bheal(ing|ed)?\b|undefined|\bNaN\b|\bnull\b(?<!not null)|\[object/i;

/** Each view, and an expression that holds once the view has loaded. */
const VIEWS = {
  overview: `document.querySelector("#picture .box") && document.querySelector("#charts .line-0[d*=M]")`,
  nodes: `/MiB/.test(document.querySelector("#nodes").innerText)`,
  databases: `document.querySelector("#list tr")`,
  data: `/KiB/.test(document.querySelector("#tables").innerText)`,
  "data/sql": `document.querySelector("#sql").checkVisibility()`,
  "data/statements": `document.querySelector("#statements-hint").innerText`,
  "data/locks": `document.querySelector("#locks-title").innerText`,
  held: `document.querySelector("#held-summary").innerText`,
  backups: `/^(?!Listing)./.test(document.querySelector("#backup-notes").innerText)`,
};

/** What a test does with a page, beyond what Chromium offers. */
const helpers = {
  /** Waits until the element has this text. */
  async sees(selector, part) {
    const element = `document.querySelector(${JSON.stringify(selector)})`;
    await this.until(`${element}?.checkVisibility() && ${element}.innerText.includes(${JSON.stringify(part)})`).catch(async (error) => {
      throw new Error(`${selector} has ${JSON.stringify(await this.text(selector))}; ${error.message}`);
    });
  },

  isVisible(selector) {
    return this.get(`Boolean(document.querySelector(${JSON.stringify(selector)})?.checkVisibility())`);
  },

  /** Whether the element is in the window, and nothing covers or clips its middle. */
  isOnScreen(selector) {
    return this.get(`(() => {
      const element = document.querySelector(${JSON.stringify(selector)});
      const { x, y, width, height, bottom } = element.getClientRects()[0];
      return y >= 0 && bottom <= innerHeight && element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
    })()`);
  },

  async reload() {
    await this.get("window.isOld = true");
    await this.send("Page.reload");
    await this.until("!window.isOld");
  },

  texts(selector) {
    return this.get(`[...document.querySelectorAll(${JSON.stringify(selector)})].map((element) => element.innerText)`);
  },

  /** Waits until the picture has exactly these boxes, each written as NAME:LEVEL. */
  draws(...boxes) {
    const drawn = `[...document.querySelectorAll("#picture li")].map((item) => item.querySelector(".box-name").innerText + ":" + item.dataset.level)`;
    return this.until(`${drawn}.sort().join() === ${JSON.stringify(boxes.sort().join())}`);
  },

  /** Follows the link to a view. */
  async go(view) {
    if (view.startsWith("data/")) await this.click("#views [data-view=data]");
    await this.click(`[data-view="${view}"]`);
  },

  async signIn(token) {
    await this.until(`document.querySelector("#login")?.open && document.querySelector("#token").value === ""`);
    await this.fill("#token", token);
    await this.get("window.isOld = true");
    await this.press("Enter");
    await this.until("!window.isOld");
  },

  async confirm(button) {
    await this.click(button);
    await this.until(`document.querySelector("#ask").open`);
    await this.click("#ask-yes");
  },

  /** Checks the page as it is now, on a laptop in the light theme and on a phone in the dark one, and takes pictures. */
  async inspect(name) {
    for (const [size, dark] of [[PHONE, true], [LAPTOP, false]]) {
      await this.look({ ...size, dark });
      await this.get("new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)))");
      await this.shoot(join(this.pictures, `${name.replace("/", "-")}-${size.width}.png`));
      assert.deepEqual(await this.get(`(${overflow})()`), [], `${name} is wider than the page`);
      assert.deepEqual(await this.get(`(${overprinted})()`), [], `${name} has labels on top of each other`);
      assert.deepEqual(await this.get(`(${contrast})()`), [], `${name} has too little contrast`);
    }
    assert.deepEqual(await this.get(`(${names})()`), [], `${name} has controls without a name`);
  },

  /** Opens and inspects every view. */
  async tour(name, database = "main") {
    for (const [view, isLoaded] of Object.entries(VIEWS)) {
      await this.go(view);
      await this.until(`location.hash.startsWith("#/${view}?") && (${isLoaded})`);
      await this.inspect(`${name}-${view}`);
      assert.equal(await this.get(`document.querySelector("#database").value`), database);
      assert.doesNotMatch(await this.get("document.body.innerText"), JARGON);
      if (view === "overview") assert.ok(await this.get(`document.body.offsetHeight <= ${LAPTOP.height}`), "the overview fits on one screen");
    }
  },
};

export class Harness {
  constructor(browser, pictures) {
    Object.assign(this, { browser, pictures, failed: 0 });
  }

  /** Opens `node`'s console at `hash`. The browser logs every refused request, which only `refusals` allows. */
  async test(name, { node, hash = "", refusals = false }, run) {
    const page = Object.assign(await this.browser.page(), helpers, { pictures: this.pictures });
    const began = Date.now();
    const took = () => `(${((Date.now() - began) / 1000).toFixed(1)} s)`;
    try {
      await page.look({ ...LAPTOP, dark: false });
      await page.open(`${node.admin}/${hash}`);
      await run(page);
      assert.ok((await page.get("window.fired")) === undefined && page.dialogs.length === 0, "a text became markup");
      assert.equal(await page.get(`document.querySelectorAll("main img").length`), 0);
      assert.deepEqual(page.requests.filter((url) => !url.startsWith(`${node.admin}/`) && !url.startsWith("data:")), []);
      // A follower's comparison with its leader is refused whenever that leader is not ready.
      const isAllowed = (text) => text.startsWith("Failed to load resource") && (refusals || text.endsWith("/compare"));
      assert.deepEqual(page.complaints.filter((text) => !isAllowed(text)), []);
      console.log(`ok ${name} ${took()}`);
    } catch (error) {
      this.failed += 1;
      await page.shoot(join(this.pictures, `FAILED-${this.failed}.png`)).catch(() => {});
      console.log(`FAIL ${name} ${took()}: ${error.message}\n${page.complaints.join("\n")}`);
    }
    await page.close();
  }
}
