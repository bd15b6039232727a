/** The REST operations, console pages and console actions, under names such as "GET /ui/keys". */
import { actions, pages } from "../../../src/console/pages";
import { findAction, findPage } from "../../../src/console/routes";
import { operations } from "../../../src/rest/operations/all";
import { smallEntries } from "./small-entries";

export interface Entry {
  /** The method and the path template. */
  readonly name: string;
  /** Whether it holds only little memory, whatever the request and the store contain. */
  readonly isSmall: boolean;
  /** The target of its example, or its path. */
  readonly target: string;
}

const api = "/api/v1";

function entry(method: string, path: string, target = path): Entry {
  const name = `${method} ${path}`;
  return { name, isSmall: smallEntries.has(name), target };
}

export const entries: readonly Entry[] = [
  ...operations.map(({ method, path, examples }) => entry(method, api + path, api + examples[0]!.target)),
  ...pages.map(({ path }) => entry("GET", `/ui${path}`)),
  ...actions.map(({ path }) => entry("POST", `/ui${path}`)),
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
