/** The loads of the GET requests that have none in `loads.ts`. */
import type { Entry } from "./entries";
import type { Load } from "./flood";

/** Fills in the parameters of paths and examples with what the store has. */
const replacements: readonly (readonly [RegExp, string])[] = [
  [/(?<=\/members\/)(?::id|\{id\})/, "{member}"],
  [/(?<=\/jobs\/)(?::id|\{id\})/, "{job}"],
  [/(?<=\/(?:previews|restore)\/)(?::id|\{id\})/, "{preview}"],
  [/(?<=\/snapshots\/)(?::name|\{name\})/, "{snapshot}"],
  [/(?<=\/roles\/)readers/, "role-1"],
  [/(?<=\/users\/)alice/, "user-1"],
  [/(?<=^\/ui\/user(?:\/[\w-]+)?)$/, "?name=user-1"],
  [/(?<=^\/ui\/role(?:\/[\w-]+)?)$/, "?name=role-1"],
  [/(?<=^\/ui\/moment\/delete)$/, "?name=filled"],
];

/** These redirect, or need a state that a single member without backups does not have. */
const otherStatuses: Readonly<Record<string, number>> = {};

export function plainLoadOf({ name, target }: Entry): Load {
  const filled = replacements.reduce((text, [pattern, value]) => text.replace(pattern, value), target);
  return { name, send: `GET ${filled}`, clients: 30, succeeds: [otherStatuses[name] ?? 200] };
}
