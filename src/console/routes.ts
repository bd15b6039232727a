/** Finds the page or action for a path below /ui. */
import { rawTarget } from "../api/http/raw-target";
import { attempt } from "../base/attempt";
import type { Action, Page } from "./page";
import { actions, pages } from "./pages";
import { consolePath, type ConsoleRequest } from "./visit";

export interface Match<Route> {
  readonly route: Route;
  /** The parameters in the path, percent-decoded. */
  readonly parameters: Record<string, string>;
}

function parametersOf(
  pattern: readonly string[],
  given: readonly string[],
): Record<string, string> | undefined {
  if (pattern.length !== given.length) return undefined;
  const parameters: Record<string, string> = {};
  for (const [at, wanted] of pattern.entries()) {
    const value = wanted.startsWith(":") ? attempt(() => decodeURIComponent(given[at]!)) : undefined;
    if (value !== undefined) parameters[wanted.slice(1)] = value;
    else if (wanted !== given[at]) return undefined;
  }
  return parameters;
}

/** The first route that matches wins. */
function router<Route extends { readonly path: string }>(
  routes: readonly Route[],
): (path: string) => Match<Route> | undefined {
  const table = routes.map((route) => ({ route, pattern: route.path.split("/").slice(1) }));
  return (path) => {
    const given = path.split("/").slice(1);
    for (const { route, pattern } of table) {
      const parameters = parametersOf(pattern, given);
      if (parameters !== undefined) return { route, parameters };
    }
    return undefined;
  };
}

export const findPage = router<Page>(pages);
export const findAction = router<Action>(actions);

/** The URL of the console page that a request comes from, according to its Referer. */
export function pageBefore(request: Pick<ConsoleRequest, "header">): string | undefined {
  const url = URL.parse(request.header("referer") ?? "");
  if (url === null || url.host !== request.header("host") || !url.pathname.startsWith(`${consolePath}/`))
    return undefined;
  return findPage(url.pathname.slice(consolePath.length)) && url.pathname + url.search;
}

/** The page at this URL, if it is updated while open (`live: true`). */
export function findLivePage(url: string): Match<Page> | undefined {
  const path = rawTarget(url)?.path;
  if (path?.startsWith(`${consolePath}/`) !== true) return undefined;
  const found = findPage(path.slice(consolePath.length));
  return found?.route.live === true ? found : undefined;
}
