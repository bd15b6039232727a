// The browser's history still has what was typed into the form. The link alone would show an empty one.
find("a[data-back]")?.addEventListener("click", (event) => {
  if (history.length < 2) return;
  event.preventDefault();
  history.back();
});

// The command below a form follows what is typed. The server writes it, so quoting has one implementation.
for (const { form, formAction } of all("button[formaction$='/command']")) {
  const selector = `#${form.id}-command .commands`;
  let asking;
  const update = async () => {
    asking?.abort();
    const { signal } = (asking = new AbortController());
    await new Promise((resolve) => setTimeout(resolve, 150));
    const body = new URLSearchParams(new FormData(form));
    for (const { name } of all("[type=password]", form)) body.delete(name);
    const text = await fetch(formAction, { method: "POST", body, signal })
      .then((answer) => answer.text())
      .catch(() => "");
    if (signal.aborted) return;
    // Without an answer the old command goes too: it no longer does what the form says.
    const next = find(selector, new DOMParser().parseFromString(text, "text/html"));
    find(selector)?.replaceChildren(...(next?.childNodes ?? []));
  };
  form.addEventListener("input", ({ target }) => target.type === "password" || update());
  // After Back, the browser fills the fields in again without an input event.
  if (performance.getEntriesByType("navigation")[0]?.type === "back_forward")
    addEventListener("pageshow", update);
}
