/** Finds the page or action for a path below /ui. */
import { rawTarget } from "../api/http/raw-target";
import { attempt } from "../base/attempt";
import type { Action, Page } from "./page";
import { actions, pages } from "./pages";
import { consolePath } from "./visit";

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

/** The page at this URL, if it is updated while open (`live: true`). */
export function findLivePage(url: string): Match<Page> | undefined {
  const path = rawTarget(url)?.path;
  if (path?.startsWith(`${consolePath}/`) !== true) return undefined;
  const found = findPage(path.slice(consolePath.length));
  return found?.route.live === true ? found : undefined;
}
