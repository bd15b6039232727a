// Live updates, copy buttons, the menu and keyboard shortcuts. Everything else works without scripts.
"use strict";

const root = document.documentElement;
const find = (selector, within = document) => within.querySelector(selector);
const all = (selector, within = document) => [...within.querySelectorAll(selector)];
root.classList.add("has-script");

/** Leaves unchanged text alone, so that screen readers do not announce it again. */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/* Time zone. The server converts the times in pages (time-zone.ts), and these are the same formats. */

const clockFormat = new Intl.DateTimeFormat("en-US", {
  timeZone: root.dataset.zone,
  timeZoneName: "shortOffset",
  hourCycle: "h23",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
});
/** Such as "16:40:07 UTC+1". */
const clock = (ms) => clockFormat.format(ms).replace(/\sGMT(?:\+0$)?/, " UTC");

const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone;
for (const button of all("#local-zone")) {
  button.value = localZone;
  button.title = `Show times in ${localZone}`;
}

// htmx would otherwise start in a later task, and miss the events that these scripts trigger.
htmx.process(document.body);

/* Rules for htmx. Its own event filters and handlers need eval, which the Content Security Policy forbids. */

/** Calls `listener` with the details of an htmx event, if the request came from an element that matches `selector`. */
function onRequestOf(selector, type, listener) {
  document.addEventListener(type, (event) => {
    if (event.detail.ctx?.sourceElement.matches(selector)) listener(event.detail, event);
  });
}

/** Skips the requests of `hx-trigger="every …"` while `condition` is false. */
function pollOnlyIf(selector, condition) {
  onRequestOf(selector, "htmx:config:request", ({ ctx }, event) => {
    if (ctx.sourceEvent.type === "every" && !condition(ctx.sourceElement)) event.preventDefault();
  });
}

/* Live updates */

/** Browsers allow six HTTP/1.1 connections per server for all tabs together, so only this many tabs may stream. */
const streamsMax = 4;
const staleMs = 3_500;

const live = {
  stream: find("#updates-stream"),
  poll: find("#updates-poll"),
  /** Set while this tab holds a slot for streaming. */
  releaseSlot: undefined,
  updatedAt: performance.now(),
  updatedAtWallMs: Date.now(),
  /** False until the first message of a stream is shown. That one has all cells, whether they changed or not. */
  highlightsChanges: false,
  /** The status and message of the last live update that the server rejected. */
  refusal: undefined,
  wasUpdated: false,
};

/** After a 401 or 403, further requests would also be denied and would only fill the audit log. */
const isDenied = () => [401, 403].includes(live.refusal?.status);

function setConnection(state, text) {
  find("#connection").dataset.state = state;
  setText(find("#connection-text"), text);
}

function updateReceived() {
  live.updatedAt = performance.now();
  live.updatedAtWallMs = Date.now();
  live.refusal = undefined;
  live.wasUpdated = true;
  if (root.classList.contains("is-stale")) {
    root.classList.remove("is-stale");
    find("#stale").hidden = true;
  }
  // Without a quorum, updates still arrive, but their data may be stale.
  const label = find(".strip-verdict .bad") ? "Connected" : live.stream.dataset.label;
  if (live.releaseSlot) setConnection("live", label);
  else setConnection("polling", "Every 2 s");
}

/** Goes by the time of the last update, so it covers every kind of failure. */
function markIfStale() {
  if (!isDenied() && (document.hidden || performance.now() - live.updatedAt < staleMs)) return;
  const isSignedOut = live.refusal?.status === 401;
  setConnection("stale", isSignedOut ? "Signed out" : live.refusal ? "Not updated" : "Disconnected");
  const outage = "The server is not responding. Updates resume automatically when it is reachable.";
  setText(find("#stale-reason"), isSignedOut ? "Your session has ended." : (live.refusal?.message ?? outage));
  find("#stale-reload").hidden = isSignedOut;
  find("#stale-sign-in").hidden = !isSignedOut;
  if (!find("#stale").hidden) return;
  root.classList.add("is-stale");
  find("#stale-since").textContent = clock(live.updatedAtWallMs);
  find("#stale").hidden = false;
}

// Distinguishes an ended session or a server error from an outage. A response with status 401 is not swapped in.
document.addEventListener("htmx:after:request", (event) => {
  const { sourceElement, response, text } = event.detail.ctx;
  const isUpdate = sourceElement === live.stream || sourceElement === live.poll;
  if (!live.stream || (response.status !== 401 && (!isUpdate || response.status < 400))) return;
  const title = find("#problem .notice-title", new DOMParser().parseFromString(text, "text/html"));
  // An error response without the console's error message comes from a proxy.
  live.refusal = title ? { status: response.status, message: title.textContent } : undefined;
  // The displayed resource is gone, such as a job after a restart. The reloaded page explains how to continue.
  if (live.refusal?.status === 404 && live.wasUpdated) reloadUnlessEdited();
  if (!isDenied()) return;
  if (!sourceElement.matches("form")) event.preventDefault();
  markIfStale();
});
document.addEventListener("htmx:config:request", (event) => {
  if (isDenied() && !event.detail.ctx.sourceElement.matches("form")) event.preventDefault();
});
onRequestOf("#updates-stream, #updates-poll", "htmx:error", () => isDenied() || (live.refusal = undefined));

find("#stale-sign-in")?.addEventListener("click", ({ currentTarget: link }) => {
  // Read the URL at click time, because scripts change it on some pages, such as a paused watch.
  link.search = `${new URLSearchParams({ to: location.pathname + location.search })}&ended`;
  if (hasInput) link.target = "_blank";
});

/** Takes one of the slots that all tabs share. Returns a function that releases it, or undefined if none is free. */
async function takeSlot() {
  // Web Locks exist only in secure contexts. Elsewhere, every visible tab streams.
  if (!navigator.locks) return () => {};
  for (let slot = 0; slot < streamsMax; slot++) {
    const release = await new Promise((resolve) => {
      navigator.locks
        .request(`keelson-live-${slot}`, { ifAvailable: true }, (lock) => {
          if (!lock) return resolve(undefined);
          return new Promise((free) => resolve(free));
        })
        .catch(() => resolve(undefined));
    });
    if (release) return release;
  }
  return undefined;
}

async function streamIfSlotIsFree() {
  const release = await takeSlot();
  if (!release) return;
  if (document.hidden || live.releaseSlot) return release();
  live.releaseSlot = release;
  htmx.trigger(live.stream, "now");
}

const isPolling = () => !document.hidden && !live.releaseSlot;
const pollNow = () => htmx.trigger(live.poll, "now");

async function startUpdates() {
  await streamIfSlotIsFree();
  if (isPolling()) pollNow();
}

function stopUpdates() {
  htmx.trigger(live.stream, "htmx:abort");
  live.releaseSlot?.();
  live.releaseSlot = undefined;
  live.highlightsChanges = false;
}

pollOnlyIf("#updates-stream", () => live.releaseSlot !== undefined);
pollOnlyIf("#updates-poll", isPolling);
onRequestOf("#updates-stream", "htmx:before:request", () => (live.highlightsChanges = false));
onRequestOf("#updates-poll", "htmx:after:request", ({ ctx }) => {
  if (ctx.response.status !== 200) return;
  updateReceived();
  if (isPolling()) streamIfSlotIsFree();
});
document.addEventListener("htmx:sse:after:message", ({ detail }) => {
  updateReceived();
  const { event, data } = detail.message;
  // The restarted server may run a different version.
  if (event === "boot" && isRestart(root.dataset.boot, data)) reloadUnlessEdited();
  if (!event) setTimeout(() => (live.highlightsChanges = true), 50);
});

// Rows must not move under the pointer or the focus. The update of such a list waits until the user has left it.
onRequestOf("#updates-stream", "htmx:before:swap", ({ tasks }) => {
  for (const list of all("[data-wait]:is(:hover, :focus-within)")) {
    const task = tasks.find(({ target }) => target === list.closest("[data-live]"));
    const next = task && find("[data-wait]", task.fragment);
    if (!next || next.textContent === list.textContent) continue;
    tasks.splice(tasks.indexOf(task), 1);
    const first = list.firstElementChild?.lastElementChild?.textContent;
    const rows = [...next.children];
    const at = rows.findIndex((row) => row.lastElementChild?.textContent === first);
    const added = at === -1 ? rows.length : at;
    if (added > 0) toast(`${added} new`);
    for (const type of ["pointerleave", "focusout"]) list.addEventListener(type, pollNow, { once: true });
  }
});

// An update must not collapse what the user has expanded.
onRequestOf("#updates-stream, #updates-poll", "htmx:before:swap", ({ tasks }) => {
  for (const details of all("[data-live] details[open]")) {
    const cell = details.closest("[data-live]");
    const task = tasks.find(({ target }) => target === cell);
    if (task) all("details", task.fragment)[all("details", cell).indexOf(details)]?.setAttribute("open", "");
  }
});

/** A boot id begins with the member's id. Behind a load balancer, updates may come from another member than the page. */
function isRestart(before, now) {
  return now !== before && now.split("-")[0] === before.split("-")[0];
}

/** Whether the page holds the only copy of user input. A server restart loses stored steps and rejected forms. */
let hasInput =
  new URLSearchParams(location.search).has("step") || find(".refusal, [aria-invalid=true]") !== null;
find("main").addEventListener("input", () => (hasInput = true));

function reloadUnlessEdited() {
  if (!hasInput && !find("dialog[open]")) location.reload();
}

const rareMs = 5_000;
const changedAt = new WeakMap();
new MutationObserver((changes) => {
  if (!live.highlightsChanges) return;
  for (const { target } of changes) {
    const element = target.nodeType === Node.ELEMENT_NODE ? target : target.parentElement;
    const cell = element?.closest("[data-live]");
    if (!cell || cell.closest("svg") || cell.hasAttribute("data-still")) continue;
    // Highlight only rare changes. A value that changes constantly would always be highlighted.
    const isRare = performance.now() - (changedAt.get(cell) ?? -Infinity) > rareMs;
    changedAt.set(cell, performance.now());
    if (!isRare) continue;
    const part = element === cell ? cell : element;
    part.classList.add("changed");
    part.addEventListener("animationend", () => part.classList.remove("changed"), { once: true });
  }
}).observe(document.body, { subtree: true, childList: true, characterData: true });

if (live.stream) {
  document.addEventListener("visibilitychange", () => {
    if (document.hidden) return stopUpdates();
    // Dim the old values until an update arrives. The warning appears only if none arrives in time.
    if (performance.now() - live.updatedAt >= staleMs) root.classList.add("is-stale");
    live.updatedAt = performance.now();
    // The user may have signed in again in another tab.
    live.refusal = undefined;
    return startUpdates();
  });
  addEventListener("pagehide", stopUpdates);
  addEventListener("pageshow", ({ persisted }) => persisted && startUpdates());
  setInterval(markIfStale, 500);
  startUpdates();
}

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
    // The Clipboard API exists only in secure contexts.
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
  const source = event.target.closest("[data-copy]");
  if (source && event.target.closest("button")) copy(source.dataset.copy);
});

// A single number is copied without its commas, so that it can be pasted into a field. Users' data is never altered.
document.addEventListener("copy", (event) => {
  const selection = getSelection();
  const text = String(selection);
  if (
    !/^\s*\d{1,3}(?:,\d{3})+(?:\s+\w+)?\s*$/.test(text) ||
    document.activeElement?.matches("input, textarea")
  )
    return;
  if (all("code, pre, bdi, h1").some((data) => selection.containsNode(data, true))) return;
  event.clipboardData.setData("text/plain", text.replaceAll(",", ""));
  event.preventDefault();
});

// Going back restores what was typed into a form. Following the link would show an empty one.
find("a[data-back]")?.addEventListener("click", (event) => {
  if (history.length < 2) return;
  event.preventDefault();
  history.back();
});

// Browsers cannot go back to the response to a POST, so replace this history entry with the form's page.
if (root.dataset.postedFrom) history.replaceState(null, "", root.dataset.postedFrom);

// Ignore the second click of a double click. It would cancel the first request, and a member that is removing itself
// cannot answer a second request.
const doubleClickMs = 1_000;
const submittedAt = new WeakMap();
document.addEventListener("submit", (event) => {
  if (event.target.method !== "post") return;
  const source = event.submitter ?? event.target;
  if (event.timeStamp - (submittedAt.get(source) ?? -Infinity) < doubleClickMs) event.preventDefault();
  else submittedAt.set(source, event.timeStamp);
});

/* Forms that htmx submits (`<Form inPlace>`) */

onRequestOf("form", "htmx:before:request", ({ ctx }) => ctx.target.replaceChildren());
onRequestOf("form", "htmx:finally:request", ({ ctx }) => {
  if (ctx.hx?.redirect) return;
  if (ctx.hx?.retarget) return find("main [aria-invalid=true], #problem")?.focus();
  const outcome = find(".form-outcome", ctx.sourceElement);
  // The connection failed, or the response came from a proxy. The request may have been applied.
  if (outcome.hasChildNodes()) return;
  const textContent = "No response from the member. Check whether the change was applied before you retry.";
  outcome.append(Object.assign(document.createElement("p"), { className: "problem", textContent }));
});

/* Menu */

find(".menu-button")?.addEventListener("click", (event) => {
  event.preventDefault();
  const rail = find("#rail");
  const open = rail.classList.toggle("open");
  event.currentTarget.setAttribute("aria-expanded", String(open));
  if (open) find("a", rail).focus();
});

document.addEventListener("click", ({ target }) => {
  for (const dropdown of all(".dropdown[open]")) if (!dropdown.contains(target)) dropdown.open = false;
});

/* Keyboard shortcuts */

/** The main pages that the user may open. */
const shortcuts = JSON.parse(find("#rail")?.dataset.shortcuts ?? "[]");
/** True for a second after "g". The next letter then selects a page. */
let awaitsLetter = false;

// An update resets a row's attributes to those from the server, which does not know the selected row.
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
    find(".dropdown[open] > summary")?.focus();
    find(".dropdown[open]")?.removeAttribute("open");
    return;
  }
  if (typing || event.ctrlKey || event.metaKey || event.altKey || find("dialog[open]")) return;
  if (awaitsLetter) {
    awaitsLetter = false;
    const page = shortcuts.find(({ letter }) => letter === event.key);
    if (page) location.href = page.href;
    return;
  }
  switch (event.key) {
    case "g":
      awaitsLetter = true;
      setTimeout(() => (awaitsLetter = false), 1_000);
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
