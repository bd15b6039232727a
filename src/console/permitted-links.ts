/**
 * Filters a rendered page, removing the links and forms that the user may not use. This is only a convenience:
 * permissions are still checked on every request.
 */

/** How a URL is used. "query" is a GET form, whose parameters are unknown until it is submitted. */
export type Use = "link" | "query" | "action";

/** Whether the user may use this URL. */
type Permits = (use: Use, url: string) => boolean;

/** Removes the buttons and forms that the user may not use. Ordinary links to forbidden pages become plain text. */
export function withoutForbidden(markup: string, permits: Permits): string {
  const forbids = (use: Use, url: string | null): boolean =>
    url !== null && !permits(use, url.replaceAll("&#39;", "'").replaceAll("&amp;", "&"));
  return new HTMLRewriter()
    .on("a[href]", {
      element(link) {
        if (!forbids("link", link.getAttribute("href"))) return;
        if (/\bbutton\b/.test(link.getAttribute("class") ?? "")) link.remove();
        else link.removeAttribute("href").tagName = "span";
      },
    })
    .on("[data-href]", {
      element(row) {
        if (forbids("link", row.getAttribute("data-href"))) row.removeAttribute("data-href");
      },
    })
    .on("form[action]", {
      element(form) {
        const use = form.getAttribute("method") === "post" ? "action" : "query";
        if (forbids(use, form.getAttribute("action"))) form.remove();
      },
    })
    .on("button[formaction]", {
      element(button) {
        if (forbids("action", button.getAttribute("formaction"))) button.remove();
      },
    })
    .transform(markup);
}
