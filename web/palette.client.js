// The palette: finds pages, actions, members and keys.

const palette = {
  dialog: find("#palette"),
  input: find("#palette-input"),
  list: find("#palette-list"),
  at: 0,
  /** What the server has found for the text in the field. */
  found: [],
  asking: undefined,
};

function places(text) {
  const wanted = text.trim().toLowerCase();
  const known = [...all(".rail a[href]"), ...all("[data-place]")].map((link) => ({
    text: link.dataset.place ?? link.textContent.trim(),
    note: link.dataset.letter ? `g ${link.dataset.letter}` : (link.dataset.note ?? ""),
    href: link.getAttribute("href"),
  }));
  const found = known.filter((place) => wanted === "" || place.text.toLowerCase().includes(wanted));
  const more = palette.found.filter(({ href }) => !found.some((place) => place.href === href));
  if (wanted === "") return [...found, ...more];
  const search = `/ui/keys?find=${encodeURIComponent(text)}`;
  return [
    ...found,
    ...more,
    { text: `Keys with “${text}”`, note: "Search", href: search },
    { text: `Keys and values with “${text}”`, note: "Search", href: `${search}&values` },
  ];
}

/** Asks until the whole store is searched, or the text has changed. */
async function ask() {
  palette.asking?.abort();
  const { signal } = (palette.asking = new AbortController());
  await new Promise((resolve) => setTimeout(resolve, 100));
  try {
    for (let url = `/ui/palette?find=${encodeURIComponent(palette.input.value)}`; url;) {
      const answer = await (await fetch(url, { signal })).json();
      const chosen = places(palette.input.value)[palette.at]?.href;
      palette.found = answer.places;
      if (palette.at > 0) palette.at = places(palette.input.value).findIndex(({ href }) => href === chosen);
      drawPalette();
      url = answer.next;
    }
  } catch {
    // The pages and the ways to the search are offered all the same.
  }
}

function textChanged() {
  palette.at = 0;
  palette.found = [];
  drawPalette();
  ask();
}

function drawPalette() {
  const { input, list } = palette;
  const items = places(input.value);
  palette.at = Math.max(0, Math.min(palette.at, items.length - 1));
  for (const [at, { text, note, href }] of items.entries()) {
    const item = document.createElement("li");
    item.id = `place-${at}`;
    item.setAttribute("role", "option");
    item.setAttribute("aria-selected", String(at === palette.at));
    item.dataset.href = href;
    const small = document.createElement("small");
    small.textContent = note;
    item.append(text, small);
    // An option that is the same stays: replacing it between press and release would swallow the click.
    const old = list.children[at];
    if (!old) list.append(item);
    else if (!old.isEqualNode(item)) old.replaceWith(item);
  }
  while (list.children.length > items.length) list.lastElementChild.remove();
  input.setAttribute("aria-activedescendant", `place-${palette.at}`);
  find("[aria-selected=true]", list)?.scrollIntoView({ block: "nearest" });
}

function openPalette() {
  if (!palette.dialog || palette.dialog.open) return;
  palette.input.value = "";
  palette.dialog.showModal();
  textChanged();
}

const opener = find("#open-palette");
if (opener) {
  opener.hidden = false;
  opener.addEventListener("click", openPalette);
}
palette.input?.addEventListener("input", textChanged);
palette.dialog?.addEventListener("close", () => palette.asking?.abort());
palette.input?.addEventListener("keydown", (event) => {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step) {
    event.preventDefault();
    palette.at += step;
    drawPalette();
  } else if (event.key === "Enter") {
    const chosen = find("[aria-selected=true]", palette.list);
    if (chosen) location.href = chosen.dataset.href;
  }
});
palette.list?.addEventListener("click", (event) => {
  const item = event.target.closest("[data-href]");
  if (item) location.href = item.dataset.href;
});
palette.dialog?.addEventListener("click", (event) => {
  if (event.target === palette.dialog) palette.dialog.close();
});
