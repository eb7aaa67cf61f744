// What a look at a page can tell: functions that run in it.

/** Elements that stick out of the page sideways, unless something around them scrolls. */
export function overflow() {
  const width = document.documentElement.clientWidth;
  const scrolls = (element) => element.closest(".scroll, .lines, .skip");
  const out = [...document.querySelectorAll("body *")].filter((element) => {
    const { right, left, width: own } = element.getBoundingClientRect();
    return own > 0 && (right > width + 1 || left < -1) && !scrolls(element);
  });
  const page = document.documentElement.scrollWidth > width ? ["the page"] : [];
  return [...page, ...out.map((element) => element.id || element.className?.baseVal || element.className || element.tagName)];
}

/** The labels of charts that touch the next one. */
export function overprinted() {
  const labels = [...document.querySelectorAll("svg text")].filter((label) => label.checkVisibility());
  const touch = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom - 2 && b.top < a.bottom - 2;
  return labels.filter((label, i) => i > 0 && touch(labels[i - 1].getBoundingClientRect(), label.getBoundingClientRect())).map((label) => label.textContent);
}

/** Texts whose contrast with what is behind them is below 4.5. */
export function contrast() {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  const parts = (colour) => {
    canvas.clearRect(0, 0, 1, 1);
    canvas.fillStyle = colour;
    canvas.fillRect(0, 0, 1, 1);
    return canvas.getImageData(0, 0, 1, 1).data;
  };
  const light = (colour) => {
    const [r, g, b] = [...parts(colour)].map((part) => (part /= 255) <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const behind = (element) => {
    for (let at = element; at; at = at.parentElement) {
      const { backgroundColor } = getComputedStyle(at);
      if (parts(backgroundColor)[3] > 250) return backgroundColor;
    }
    return "white";
  };
  const pale = [];
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const element = walker.currentNode.parentElement;
    const hidden = !element.checkVisibility() || !walker.currentNode.data.trim() || ["NOSCRIPT", "SCRIPT"].includes(element.tagName);
    if (hidden || element.closest("[aria-disabled=true], dialog:not([open])")) continue;
    const style = getComputedStyle(element);
    const [a, b] = [light(element instanceof SVGElement ? style.fill : style.color), light(behind(element))].sort((x, y) => y - x);
    const ratio = (a + 0.05) / (b + 0.05);
    if (ratio < 4.5) pale.push(`"${walker.currentNode.data.trim().slice(0, 30)}" ${ratio.toFixed(2)}`);
  }
  return pale;
}

/** What can be used or looked at, and has no name for those who do not see it. */
export function names() {
  const label = (element) => element.getAttribute("aria-label") || element.innerText?.trim() || element.labels?.[0]?.innerText
    || document.getElementById(element.getAttribute("aria-labelledby") ?? "")?.textContent;
  const used = [...document.querySelectorAll("button, a, input, textarea, select, [tabindex='0'], [role=img], section")];
  const visible = used.filter((element) => element.checkVisibility());
  return visible.filter((element) => !label(element)).map((element) => element.outerHTML.slice(0, 80));
}
