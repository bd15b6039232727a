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

/** These redirect, or need a state that a single member without a label, backups or restores does not have. */
const otherStatuses: Readonly<Record<string, number>> = {
  "GET /api/v1/label": 404,
  "GET /api/v1/backups": 404,
  "GET /api/v1/backups/schedule": 404,
  "GET /ui/keys/selected": 303,
  "GET /ui/backups/verification": 404,
  "GET /ui/restores/:id/confirm": 404,
  "GET /ui/login": 303,
};

export function plainLoadOf({ name, target, isSmall }: Entry): Load {
  const filled = replacements.reduce((text, [pattern, value]) => text.replace(pattern, value), target);
  return { name, send: `GET ${filled}`, clients: isSmall ? 30 : 100, succeeds: [otherStatuses[name] ?? 200] };
}
