/** The REST operations, console pages and console actions, under names such as "GET /ui/keys". */
import { actions, pages } from "../../../src/console/pages";
import { findAction, findPage } from "../../../src/console/routes";
import { operations } from "../../../src/rest/operations/all";

export interface Entry {
  /** The method and the path template. */
  readonly name: string;
  /** Whether it declares that it holds only little memory, whatever the request and the store contain. */
  readonly isSmall: boolean;
  /** The target of its example, or its path. */
  readonly target: string;
}

const api = "/api/v1";

function entry(method: string, path: string, memory: unknown, target = path): Entry {
  return { name: `${method} ${path}`, isSmall: memory === "small" || memory === "medium", target };
}

export const entries: readonly Entry[] = [
  ...operations.map(({ method, path, memory, examples }) =>
    entry(method, api + path, memory, api + examples[0]!.target),
  ),
  ...pages.map(({ path, memory }) => entry("GET", `/ui${path}`, memory)),
  ...actions.map(({ path, memory }) => entry("POST", `/ui${path}`, memory)),
];

/** Returns the name of the entry that answers a request such as "GET /ui/keys?prefix=a". */
export function entryOf(request: string): string | undefined {
  const [method = "", path = ""] = request.split(/[ ?]/);
  if (path.startsWith("/ui/")) {
    const found = (method === "GET" ? findPage : findAction)(path.slice("/ui".length));
    return found && `${method} /ui${found.route.path}`;
  }
  const found = operations.find((one) => {
    const pattern = one.path.replace(/\{\w+\}/g, one.tail === undefined ? "[^/]+" : ".+");
    return one.method === method && new RegExp(`^${api}${pattern}$`).test(path);
  });
  return found && `${method} ${api}${found.path}`;
}
