// What pages gain where scripts run: figures that move, a palette, keys, copying. Everything else works without.
"use strict";

const root = document.documentElement;
const find = (selector, within = document) => within.querySelector(selector);
const all = (selector, within = document) => [...within.querySelectorAll(selector)];
root.classList.add("has-script");

/* Figures that move */

/** Browsers hold six connections to a server over HTTP/1.1, for all tabs together: this many may stream. */
const streamsMax = 4;
const pollMs = 2_000;
const staleMs = 3_500;

const live = {
  template: find("#live"),
  element: undefined,
  release: undefined,
  timer: undefined,
  heardAt: performance.now(),
  heardAtMs: Date.now(),
  /** The next figures are all of them, after a pause: nothing is tinted. */
  fresh: true,
  /** Whoever started last goes on; what was started before ends. */
  turn: 0,
};

function setConnection(state, text) {
  const place = find("#connection");
  if (!place) return;
  place.dataset.state = state;
  const words = find("#connection-text");
  if (words.textContent !== text) words.textContent = text;
}

const clock = (ms) =>
  new Date(ms).toLocaleTimeString([], {
    hour: "2-digit",
    minute: "2-digit",
    second: "2-digit",
    hour12: false,
  });

function heard() {
  live.heardAt = performance.now();
  live.heardAtMs = Date.now();
  if (root.classList.contains("is-stale")) {
    root.classList.remove("is-stale");
    find("#stale").hidden = true;
  }
  setConnection(live.release ? "live" : "polling", live.release ? live.template.dataset.word : "Every 2 s");
}

function lookAtAge() {
  if (document.hidden || !live.template || performance.now() - live.heardAt < staleMs) return;
  setConnection("stale", "Not connected");
  if (root.classList.contains("is-stale")) return;
  root.classList.add("is-stale");
  find("#stale-since").textContent = clock(live.heardAtMs);
  find("#stale").hidden = false;
}

/** One of a few places to stream, shared by all tabs; undefined when all are taken. */
async function takePlace() {
  // Outside of secure contexts tabs cannot agree; then only hidden ones make room.
  if (!navigator.locks) return () => {};
  for (let place = 0; place < streamsMax; place++) {
    const release = await new Promise((resolve) => {
      navigator.locks
        .request(`keelson-live-${place}`, { ifAvailable: true }, (lock) => {
          if (!lock) return resolve(undefined);
          return new Promise((free) => resolve(free));
        })
        .catch(() => resolve(undefined));
    });
    if (release) return release;
  }
  return undefined;
}

async function startLive() {
  if (!live.template || document.hidden || live.element) return;
  const turn = ++live.turn;
  const release = await takePlace();
  if (turn !== live.turn || document.hidden) {
    release?.();
    return;
  }
  live.release = release;
  live.fresh = true;
  const element = document.createElement("div");
  element.hidden = true;
  element.setAttribute("hx-swap", "none");
  live.element = element;
  document.body.append(element);
  if (!release) return poll(turn);
  element.setAttribute("hx-sse:connect", live.template.dataset.liveUrl);
  htmx.process(element);
  // A first connection that fails is not repeated by itself.
  element.addEventListener("htmx:error", () => again(turn));
  element.addEventListener("htmx:sse:close", () => again(turn));
  element.addEventListener("htmx:response:error", () => again(turn));
}

function again(turn) {
  setTimeout(() => {
    if (turn !== live.turn) return;
    stopLive();
    startLive();
  }, 1_000);
}

async function poll(turn) {
  try {
    await htmx.ajax("GET", `${live.template.dataset.liveUrl}&once`, { source: live.element, swap: "none" });
  } catch {
    // Silence shows by itself.
  }
  if (turn !== live.turn) return;
  live.timer = setTimeout(() => {
    if (turn !== live.turn) return;
    stopLive();
    startLive();
  }, pollMs);
}

function stopLive() {
  live.turn++;
  clearTimeout(live.timer);
  live.release?.();
  live.release = undefined;
  live.element?.remove();
  live.element = undefined;
}

document.addEventListener("htmx:sse:after:message", ({ detail }) => {
  heard();
  const { event, data } = detail.message;
  if (event === "boot" && data !== root.dataset.boot) restarted();
  if (!event) setTimeout(() => (live.fresh = false), 50);
});
document.addEventListener("htmx:after:request", ({ detail }) => {
  if (detail.ctx?.sourceElement === live.element && detail.ctx?.response?.status === 200 && !live.release)
    heard();
});

/* Rows never move under the pointer: what is new waits until it has left. */

let waiting = 0;
document.addEventListener("htmx:sse:before:message", ({ detail }) => {
  for (const list of all("[data-wait]")) {
    const cell = list.closest("[data-live]");
    if (!list.matches(":hover, :focus-within") || !detail.message.data.includes(`#${cell.id}"`)) continue;
    const parts = new DOMParser().parseFromString(detail.message.data, "text/html");
    const part = find(`hx-partial[hx-target="#${cell.id}"]`, parts);
    const now = part?.querySelector("[data-wait]");
    if (!now || now.textContent === list.textContent) continue;
    const first = list.firstElementChild?.lastElementChild?.textContent;
    const rows = [...now.children];
    const at = rows.findIndex((row) => row.lastElementChild?.textContent === first);
    waiting = at === -1 ? rows.length : at;
    part.remove();
    detail.message.data = all("hx-partial", parts)
      .map((one) => one.outerHTML)
      .join("");
    if (waiting > 0) toast(`${waiting} new`);
    list.addEventListener("pointerleave", catchUp, { once: true });
  }
});
function catchUp() {
  waiting = 0;
  if (live.element)
    htmx.ajax("GET", `${live.template.dataset.liveUrl}&once`, { source: live.element, swap: "none" });
}

/** Another process answers: its pages may be of another version, and forms of this one are still good. */
function restarted() {
  const written = all("main input, main textarea, main select").some(
    (field) => field.value !== field.defaultValue && field.type !== "hidden" && field.tagName !== "SELECT",
  );
  if (!written && !find("dialog[open]")) location.reload();
}

const rareMs = 5_000;
const changedAt = new WeakMap();
new MutationObserver((changes) => {
  if (live.fresh) return;
  for (const { target } of changes) {
    const element = target.nodeType === Node.ELEMENT_NODE ? target : target.parentElement;
    const cell = element?.closest("[data-live]");
    if (!cell || cell.closest("svg") || cell.hasAttribute("data-still")) continue;
    // Only what is rare is tinted: a figure that changes all the time would stay so.
    const isRare = performance.now() - (changedAt.get(cell) ?? -Infinity) > rareMs;
    changedAt.set(cell, performance.now());
    if (!isRare) continue;
    const part = element === cell ? cell : element;
    part.classList.add("changed");
    part.addEventListener("animationend", () => part.classList.remove("changed"), { once: true });
  }
}).observe(document.body, { subtree: true, childList: true, characterData: true });

document.addEventListener("visibilitychange", () => {
  if (document.hidden) return stopLive();
  // What was true before the pause is shown as old until there is something newer.
  if (performance.now() - live.heardAt >= staleMs) root.classList.add("is-stale");
  live.heardAt = performance.now();
  return startLive();
});
addEventListener("pagehide", stopLive);
addEventListener("pageshow", ({ persisted }) => persisted && startLive());
setInterval(lookAtAge, 500);
startLive();

/* Copying */

function toast(text) {
  find(".toast")?.remove();
  const element = document.createElement("div");
  element.className = "toast";
  element.setAttribute("role", "status");
  element.textContent = text;
  document.body.append(element);
  setTimeout(() => element.remove(), 2_000);
}

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Without a secure context there is no clipboard but the old one.
    const area = document.createElement("textarea");
    area.value = text;
    document.body.append(area);
    area.select();
    document.execCommand("copy");
    area.remove();
  }
  toast("Copied");
}

document.addEventListener("click", (event) => {
  const place = event.target.closest("[data-copy]");
  if (place && event.target.closest("button")) copy(place.dataset.copy);
});

// Figures are shown in groups of three digits, and copied as programs read them.
document.addEventListener("copy", (event) => {
  if (document.activeElement?.matches("input, textarea")) return;
  const text = String(getSelection());
  const plain = text.replace(/(?<=\d)\u202f(?=\d{3})/g, "");
  if (plain === text) return;
  event.clipboardData.setData("text/plain", plain);
  event.preventDefault();
});

find("[data-back]")?.addEventListener("click", () => history.back());

/* Menu */

find(".menu-button")?.addEventListener("click", (event) => {
  event.preventDefault();
  const rail = find("#rail");
  const open = rail.classList.toggle("open");
  event.currentTarget.setAttribute("aria-expanded", String(open));
  if (open) find("a", rail).focus();
});

/* Keys */

let going = false;

// A live table gets the server's attributes with each update, and the server does not know the selected row.
const keepChosen = new MutationObserver(([{ target }]) => target.classList.toggle("chosen", true));

function chooseRow(step) {
  const rows = all("main tbody tr:not(.empty-row)");
  if (rows.length === 0) return;
  const at = rows.findIndex((row) => row.classList.contains("chosen"));
  const next = rows[at === -1 ? 0 : Math.max(0, Math.min(rows.length - 1, at + step))];
  keepChosen.disconnect();
  rows[at]?.classList.remove("chosen");
  next.classList.add("chosen");
  keepChosen.observe(next, { attributeFilter: ["class"] });
  next.scrollIntoView({ block: "nearest" });
}

function openRow() {
  const row = find("tr.chosen");
  const href = row?.dataset.href ?? row?.querySelector("a")?.getAttribute("href");
  if (href) location.href = href;
}

document.addEventListener("keydown", (event) => {
  if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "k") {
    event.preventDefault();
    find("#open-palette")?.click();
    return;
  }
  const typing = event.target.closest("input, textarea, select, [contenteditable]");
  if (event.key === "Escape") {
    if (typing && !event.target.closest("dialog")) event.target.blur();
    keepChosen.disconnect();
    find("tr.chosen")?.classList.remove("chosen");
    find("#rail.open")?.classList.remove("open");
    return;
  }
  if (typing || event.ctrlKey || event.metaKey || event.altKey || find("dialog[open]")) return;
  if (going) {
    going = false;
    const entry = find(`.rail a[data-letter="${CSS.escape(event.key)}"]`);
    if (entry) location.href = entry.href;
    return;
  }
  switch (event.key) {
    case "g":
      going = true;
      setTimeout(() => (going = false), 1_000);
      return;
    case "/": {
      event.preventDefault();
      const field = find("main input[type=search]");
      if (field) field.focus();
      else find("#open-palette")?.click();
      return;
    }
    case "?":
      location.href = "/ui/help#shortcuts";
      return;
    case "j":
      chooseRow(1);
      return;
    case "k":
      chooseRow(-1);
      return;
    case "e": {
      const edit = find("[data-key=e]");
      if (edit) edit.click();
      return;
    }
    case "Enter":
      if (!event.target.closest("a, button, summary")) openRow();
      return;
    default:
  }
});
