/** Finds the pages of the console that no scene shows. */
import { pages } from "../../src/console/pages";

/** Downloads, redirects and parts of pages. */
const invisible = /\/(value|content|palette|stamp|selected|gain)$/;

export function pagesMissing(urls: readonly string[]): string[] {
  const paths = pages.map(({ path }) => `/ui${path}`);
  // The first match counts, as in the console: /members/add is no picture of /members/:id.
  const shown = new Set(urls.map((url) => paths.find((pathname) => new URLPattern({ pathname }).test(url))));
  return paths.filter((path) => !invisible.test(path) && !shown.has(path));
}
