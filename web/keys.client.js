// The pages about keys.

document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || event.repeat) return;
  const button = find("button.primary", event.target.closest("form") ?? find("main"));
  if (!button) return;
  event.preventDefault();
  button.click();
});
