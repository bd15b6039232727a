// The pages about keys: following changes, scans that go on, and the live watch.

document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || event.repeat) return;
  const button = find("button.primary", event.target.closest("form") ?? find("main"));
  if (!button) return;
  event.preventDefault();
  button.click();
});

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Undefined when the server does not answer. */
async function load(url) {
  try {
    const answer = await fetch(url, { signal: AbortSignal.timeout(20_000) });
    if (answer.status >= 500 || answer.status === 429) return undefined;
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    for (const element of all("noscript", page)) element.remove();
    return page;
  } catch {
    return undefined;
  }
}

/** Takes over the parts that differ, keeping ticks, focus and scrolling. False if it is another kind of page. */
function takeParts(page) {
  const selector = "[data-part], .page-head .actions";
  const [parts, newParts] = [all(selector), all(selector, page)];
  if (parts.length !== newParts.length || parts[0].dataset.part !== newParts[0].dataset.part) return false;
  for (const [at, part] of parts.entries()) {
    const next = newParts[at];
    if (part.innerHTML === next.innerHTML) continue;
    const ticked = new Set(all("[type=checkbox]:checked", part).map(({ value }) => value));
    const focused = find("a:focus", part)?.href;
    const top = find(".content", part)?.scrollTop;
    // The stream sends a cell only when it changes, so its last word must outlast an older page.
    find("#live-stamp", next)?.replaceWith(find("#live-stamp"));
    part.replaceChildren(...next.childNodes);
    for (const box of all("[type=checkbox]", part)) box.checked = ticked.has(box.value);
    all("a", part)
      .find(({ href }) => href === focused)
      ?.focus();
    find(".content", part)?.scrollTo({ top });
  }
  return true;
}

async function continueScan() {
  for (let scan; (scan = find("[data-continue]"));) {
    const page = await load(scan.dataset.continue);
    if (!page) await pause(2_000);
    else if (!takeParts(page)) return location.replace(scan.dataset.continue);
  }
}

/** The last change of the page's keys, and their number. */
const stamp = () => find("#live-stamp").textContent.split(" ").map(Number);

/** Nothing moves while the reader points at it or works with it. */
function isInUse(selector) {
  return (
    !getSelection().isCollapsed ||
    find(
      `${selector} :is(tbody:hover, :focus-visible, tr.chosen, details[open], [type=checkbox]:checked, [type=radio]:checked:not([checked]))`,
    ) !== null
  );
}

/** Keys that change all the time are fetched ever more rarely. In between the page says that it is behind. */
async function follow() {
  let waitMs = 0;
  let updatedAt = 0;
  for (let standing; (standing = find("#standing")); await pause(200)) {
    // A restored store may have an older stamp.
    const moved =
      stamp()[0] > Number(standing.dataset.revision) || stamp().join(" ") !== standing.dataset.stamp;
    standing.classList.toggle("is-behind", moved);
    const sinceMs = performance.now() - updatedAt;
    if (!moved && sinceMs > 3_000) waitMs = 0;
    if (
      !moved ||
      sinceMs < waitMs ||
      document.hidden ||
      !("follows" in standing.dataset) ||
      isInUse("[data-part]")
    )
      continue;
    const page = await load(find("a", standing).href);
    if (page && !isInUse("[data-part]")) takeParts(page);
    updatedAt = performance.now();
    waitMs = Math.min(15_000, waitMs * 2 || 1_000);
  }
}

const eventsMax = 500;

async function watch(list) {
  const button = find("#pause");
  const body = find("tbody", list);
  let { revision } = list.dataset;
  let paused = false;
  let held = [];
  let askedAt = 0;
  button.addEventListener("click", () => {
    paused = !paused;
    button.lastChild.textContent = paused ? "Resume" : "Pause";
    const icon = find("use", button);
    icon.setAttribute("href", icon.getAttribute("href").replace(/#.*/, paused ? "#play" : "#pause"));
  });
  for (; ; await pause(200)) {
    // A quiet watch moves on too, or a compaction would overtake it.
    if (performance.now() - askedAt > (stamp()[0] > Number(revision) && !document.hidden ? 900 : 30_000)) {
      askedAt = performance.now();
      const page = await load(`${list.dataset.url}&after=${revision}`);
      const more = page && find("#events", page);
      if (page && !more) return location.reload();
      if (more) {
        ({ revision } = more.dataset);
        find("#watch-notice").replaceWith(find("#watch-notice", page));
        held = [...all("tbody tr:not(.empty-row)", more), ...held].slice(0, eventsMax);
      }
    }
    if (held.length > 0 && !paused && (find(".empty-row", body) || !isInUse("#events"))) {
      find(".empty-row", body)?.remove();
      body.prepend(...held.splice(0));
      while (body.rows.length > eventsMax) body.lastChild.remove();
    }
    const waits = held.length === 0 ? "" : `, ${held.length}${held.length === eventsMax ? "+" : ""} new`;
    const text = `${paused ? "Paused" : "Watching"}${waits}${body.rows.length === eventsMax ? `. The newest ${eventsMax} rows are kept` : ""}`;
    if (find("#watching").textContent !== text) find("#watching").textContent = text;
  }
}

continueScan().then(follow);
if (find("#pause")) watch(find("#events"));
