/**
 * Takes out of a page what its reader may not use, so that no page has to remember it. This only spares the reader
 * a refusal: each request is checked when it comes.
 */

/** A "query" is the form of a page, whose parameters are not known before it is sent. */
export type Use = "link" | "query" | "action";

/** Whether the reader may use this URL. */
type Permits = (use: Use, url: string) => boolean;

/** Forbidden buttons and forms are removed. Other forbidden links become plain text. */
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
