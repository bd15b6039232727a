// The key pages: decides when htmx may update them (pages/keys/following.tsx and watch.tsx).

document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || event.repeat) return;
  const button = find("button.primary", event.target.closest("form") ?? find("main"));
  if (!button) return;
  event.preventDefault();
  button.click();
});

// A response without the expected elements is another page: the result of a scan, an error, or a request to sign in.
// Load it as a whole, from the URL in the attribute or else the current one. Temporary errors are retried instead.
onRequestOf("[data-fallback]", "htmx:before:swap", ({ ctx, tasks }) => {
  if (ctx.response.status >= 500 || ctx.response.status === 429) return;
  if (tasks.some(({ type, target }) => type === "oob" && target.id !== "page-actions")) return;
  const { fallback } = ctx.sourceElement.dataset;
  // Stops the polling, which would otherwise restart a slow navigation. A scan is shown as running until then.
  const loading = Object.assign(document.createElement("span"), {
    className: "scanning",
    textContent: "Loading…",
  });
  ctx.sourceElement.replaceWith(ctx.sourceElement.matches(".scanning") ? loading : "");
  if (fallback) location.replace(fallback);
  else location.reload();
});

/** The revision of the last change to the page's keys, and their number. */
const stamp = () => find("#live-stamp").textContent.split(" ").map(Number);

/** Whether the user points at, has selected or has opened something that an update would move. */
function isInUse(selector) {
  return (
    !getSelection().isCollapsed ||
    find(
      `${selector} :is(tbody:hover, :focus-visible, tr.chosen, details[open], [type=checkbox]:checked, [type=radio]:checked:not([checked]))`,
    ) !== null
  );
}

/* Previews that compare many keys: the form is posted as a whole page, so it can only show the elapsed time. */

document.addEventListener("submit", ({ target: form, submitter }) => {
  if (!form.matches(".compares") || find(".comparing", form)) return;
  const status = Object.assign(document.createElement("span"), { className: "comparing muted" });
  submitter?.parentElement.append(status);
  let seconds = 0;
  const timer = setInterval(() => setText(status, `Comparing keys… ${++seconds} s`), 1_000);
  // The browser may bring this page back from its cache.
  addEventListener("pagehide", () => (clearInterval(timer), status.remove()), { once: true });
});

/* Line numbers of the editor. Only the visible ones are drawn, because a value may have a million lines. */

function numberLines(frame) {
  const [numbers, area] = [find(".line-numbers", frame), find("textarea", frame)];
  const lineHeight = () => Number.parseFloat(getComputedStyle(area).lineHeight);
  let count = 0;
  const draw = () => {
    const { paddingTop, fontSize } = getComputedStyle(area);
    const first = Math.floor(area.scrollTop / lineHeight());
    const length = Math.min(count - first, Math.ceil(area.clientHeight / lineHeight()) + 1);
    numbers.textContent = Array.from({ length }, (_, at) => first + at + 1).join("\n");
    Object.assign(numbers.style, { fontSize, lineHeight: `${lineHeight()}px`, paddingTop });
    numbers.scrollTop = area.scrollTop - first * lineHeight();
  };
  const recount = () => {
    const text = area.value;
    count = 1;
    for (let at = text.indexOf("\n"); at !== -1; at = text.indexOf("\n", at + 1)) count++;
    frame.style.setProperty("--digits", Math.max(2, String(count).length));
    draw();
  };
  area.addEventListener("input", recount);
  area.addEventListener("scroll", draw);
  new ResizeObserver(draw).observe(area);
  recount();
  const { line, column } = frame.dataset;
  if (line === undefined) return;
  const offset = area.value.split("\n", line - 1).reduce((sum, text) => sum + text.length + 1, column - 1);
  area.setSelectionRange(offset, offset + 1);
  area.scrollTop = (line - 1) * lineHeight() - area.clientHeight / 2;
}

for (const frame of document.querySelectorAll(".numbered")) numberLines(frame);

/* Following changes */

/** After a restore, the stamp can differ without being newer. */
const isBehind = ({ dataset }) =>
  stamp()[0] > Number(dataset.revision) || stamp().join(" ") !== dataset.stamp;

document.addEventListener("htmx:after:swap", () => {
  const shown = find("#shown-revision");
  shown?.classList.toggle("is-behind", isBehind(shown));
});

/** Keys that change constantly are requested at growing intervals. In between, the page says that it is behind. */
const backoff = { waitMs: 0, requestedAt: 0 };

pollOnlyIf("#shown-revision", (shown) => {
  const sinceMs = performance.now() - backoff.requestedAt;
  if (!isBehind(shown) && sinceMs > 3_000) backoff.waitMs = 0;
  return isBehind(shown) && sinceMs >= backoff.waitMs && !document.hidden && !isInUse("[data-part]");
});
onRequestOf("#shown-revision", "htmx:before:swap", (_detail, event) => {
  if (isInUse("[data-part]")) event.preventDefault();
});
onRequestOf("#shown-revision", "htmx:finally:request", () => {
  backoff.requestedAt = performance.now();
  backoff.waitMs = Math.min(15_000, backoff.waitMs * 2 || 1_000);
});

/* The live watch */

const eventsMax = 500;
const watch = {
  isPaused: new URLSearchParams(location.search).has("paused"),
  /** The table has all events up to this revision. */
  shownRevision: find("#watch-poll")?.dataset.revision,
  hasFailed: false,
  requestedAt: 0,
};

// A watch without events polls too, or a compaction would overtake its revision.
pollOnlyIf("#watch-poll", ({ dataset }) => {
  const isDue = watch.hasFailed || stamp()[0] > Number(dataset.revision);
  return performance.now() - watch.requestedAt > (isDue && !document.hidden ? 900 : 30_000);
});
onRequestOf("#watch-poll", "htmx:before:request", () => (watch.requestedAt = performance.now()));
onRequestOf("#watch-poll", "htmx:finally:request", ({ ctx }) => {
  watch.hasFailed = ctx.status !== "swapped" || ctx.response.status !== 200;
});

function limitRows(parent) {
  while (parent.children.length > eventsMax) parent.lastElementChild.remove();
}

function showHeldEvents() {
  const [held, body] = [find("#held-events"), find("#events tbody")];
  limitRows(held);
  if (held.hasChildNodes() && !watch.isPaused && (find(".empty-row", body) || !isInUse("#events"))) {
    find(".empty-row", body)?.remove();
    body.prepend(...held.children);
    limitRows(body);
  }
  const count = held.children.length;
  if (count === 0 && !watch.isPaused)
    watch.shownRevision = find("#watch-poll")?.dataset.revision ?? watch.shownRevision;
  const state = watch.isPaused ? "Paused" : watch.hasFailed ? "Update failed, retrying" : "Watching";
  const waiting = count === 0 ? "" : `, ${count}${count === eventsMax ? "+" : ""} new`;
  const limit = body.rows.length === eventsMax ? `. Showing the latest ${eventsMax} events` : "";
  setText(find("#watching"), state + waiting + limit);
}

function showPause() {
  const button = find("#pause");
  button.lastChild.textContent = watch.isPaused ? "Resume" : "Pause";
  const icon = find("use", button);
  icon.setAttribute("href", icon.getAttribute("href").replace(/#.*/, watch.isPaused ? "#play" : "#pause"));
}

if (find("#watch-poll")) {
  find("#pause").addEventListener("click", () => {
    watch.isPaused = !watch.isPaused;
    showPause();
    // Edit the query as a string, because URLSearchParams would encode the other parameters differently.
    const search = location.search.replace(/&(?:paused|scan)=\d+/g, "");
    history.replaceState(null, "", search + (watch.isPaused ? `&paused=${watch.shownRevision}` : ""));
  });
  showPause();
  showHeldEvents();
  setInterval(showHeldEvents, 200);
}
