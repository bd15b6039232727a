// The browser's history still has what was typed into the form. The link alone would show an empty one.
find("a[data-back]")?.addEventListener("click", (event) => {
  if (history.length < 2) return;
  event.preventDefault();
  history.back();
});
