/** Parses --auth-token by etcd's rules. Also checks the key files, so that a missing one is reported at startup. */
import { accessSync, constants } from "node:fs";

import type { JwtFiles } from "../server-options";
import { parseDurationMs } from "../duration";
import { BadValue, custom } from "./flag-types";

const signMethods = /^(?:(?:RS|PS|ES|HS)(?:256|384|512)|EdDSA)$/;

const ttlMsDefault = 300_000;

/** The type of --auth-token. It parses to the JWT settings, or to undefined for "simple". */
export const authToken = custom("simple|jwt,...", (value): JwtFiles | undefined => {
  const [kind, ...rest] = value.split(",");
  if (kind === "simple" || value === "") return undefined;
  if (kind !== "jwt") throw new BadValue(`"${value}" is neither simple nor jwt,...`);
  const options = new Map(
    rest.map((part) => [part.slice(0, part.indexOf("=")), part.slice(part.indexOf("=") + 1)]),
  );
  const method = options.get("sign-method") ?? "";
  if (!signMethods.test(method)) throw new BadValue(`jwt needs a sign-method such as RS256, not "${method}"`);
  const files = ["pub-key", "priv-key"].flatMap((name) => options.get(name) ?? []);
  if (files.length === 0) throw new BadValue("jwt needs a file in pub-key or priv-key");
  for (const file of files) {
    try {
      accessSync(file, constants.R_OK);
    } catch (error) {
      throw new BadValue(`cannot read "${file}"`, { cause: error });
    }
  }
  const ttl = options.get("ttl") ?? "";
  const ttlMs = ttl === "" ? ttlMsDefault : parseDurationMs(ttl);
  if (ttlMs === undefined) throw new BadValue(`the ttl "${ttl}" is not a duration such as 10m`);
  return { method, publicKeyFile: options.get("pub-key"), privateKeyFile: options.get("priv-key"), ttlMs };
});
