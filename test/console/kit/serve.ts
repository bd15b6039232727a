/** Shows the component gallery in a test browser. The server does not have this page. */
import type { Page } from "playwright-core";
import { pageHeaders } from "../../../src/console/headers";
import type { PageRequest } from "../../../src/console/page";
import { Query } from "../../../src/console/query";
import { Kit } from "./components";

export const kitPath = "/ui/kit";

/** Only the fields that components read. */
function sampleRequest(url: URL): PageRequest {
  const nowMs = Date.now();
  const timeOf: PageRequest["services"]["history"]["timeOf"] = () => nowMs - 90_000;
  return {
    query: new Query(url.search.slice(1)),
    target: url.pathname + url.search,
    origin: url.origin,
    formToken: "",
    newFormId: () => "",
    nowMs,
    services: { history: { timeOf }, store: { revision: 2, compactedRevision: 0 } },
  } as PageRequest;
}

/** Answers the page's requests for {@link kitPath} with the gallery, inside the document of a real console page. */
export async function serveKit(page: Page): Promise<void> {
  await page.route(
    ({ pathname }) => pathname === kitPath,
    async (route) => {
      const url = new URL(route.request().url());
      const response = await route.fetch({ url: `${url.origin}/ui/help` });
      const { text } = Kit({ request: sampleRequest(url) });
      const body = new HTMLRewriter()
        .on("main", { element: (main) => void main.setInnerContent(text, { html: true }) })
        .transform(await response.text());
      await route.fulfill({ headers: pageHeaders, body });
    },
  );
}
