// The shell command below a form (components/form-command.tsx).

// After a failed request, the old command no longer matches the form.
onRequestOf("[data-command-of]", "htmx:error", ({ ctx }) => ctx.target.replaceChildren());

// After Back, the browser restores the fields without an input event.
if (performance.getEntriesByType("navigation")[0]?.type === "back_forward") {
  addEventListener("pageshow", () => {
    for (const { dataset } of all("[data-command-of]")) htmx.trigger(`#${dataset.commandOf}`, "input");
  });
}
