/** Parses --auth-token by etcd's rules. Also checks the key files, so that a missing one is reported at startup. */
import { createPublicKey } from "node:crypto";
import { accessSync, constants, readFileSync, statSync } from "node:fs";

import { messageOf } from "../base/errors";
import { openProblemOf } from "../base/files/secret-path";
import { readPrivateKey } from "../client/x509/pem";
import type { JwtFiles } from "./server-options";
import { parseDurationMs } from "../base/text/duration";
import { BadValue, custom } from "./flag-types";

const signMethods = /^(?:(?:RS|PS|ES|HS)(?:256|384|512)|EdDSA)$/;

const optionNames = ["sign-method", "pub-key", "priv-key", "ttl"];

/** The ECDSA signing methods, by OpenSSL's name of the curve that each requires (RFC 7518, section 3.4). */
const methodOfCurve: Readonly<Record<string, string>> = {
  prime256v1: "ES256",
  secp384r1: "ES384",
  secp521r1: "ES512",
};

const ttlMsDefault = 300_000;

/** The type of --auth-token. It parses to the JWT settings, or to undefined for "simple". */
export const authToken = custom("simple|jwt,...", (value, warn): JwtFiles | undefined => {
  const [kind, ...rest] = value.split(",");
  if (kind === "simple" || value === "") return undefined;
  if (kind !== "jwt") throw new BadValue(`"${value}" must be simple or jwt,...`);
  const options = optionsOf(rest, warn);
  const method = options.get("sign-method") ?? "";
  if (!signMethods.test(method))
    throw new BadValue(`jwt requires a sign-method such as RS256, not "${method}"`);
  const files = ["pub-key", "priv-key"].flatMap((name) => options.get(name) ?? []);
  if (files.length === 0) throw new BadValue("jwt requires a key file in pub-key or priv-key");
  for (const file of files) {
    try {
      accessSync(file, constants.R_OK);
    } catch (error) {
      throw new BadValue(`cannot read "${file}" (${openProblemOf(file, error)})`, { cause: error });
    }
    const mismatch = keyProblem(method, file);
    if (mismatch !== undefined) warn?.(mismatch);
  }
  const ttl = options.get("ttl") ?? "";
  const ttlMs = ttl === "" ? ttlMsDefault : parseDurationMs(ttl);
  if (ttlMs === undefined) throw new BadValue(`the ttl "${ttl}" must be a duration such as 10m`);
  return { method, publicKeyFile: options.get("pub-key"), privateKeyFile: options.get("priv-key"), ttlMs };
});

/** As in etcd, a malformed or repeated option is an error, and an unknown one is a warning. */
function optionsOf(
  parts: readonly string[],
  warn: ((remark: string) => void) | undefined,
): Map<string, string> {
  const options = new Map<string, string>();
  for (const part of parts) {
    const equals = part.indexOf("=");
    if (equals === -1) throw new BadValue(`the option "${part}" has no "="; use name=value, or remove it`);
    const name = part.slice(0, equals);
    if (options.has(name))
      throw new BadValue(`the option "${name}" is specified more than once; specify it once`);
    if (!optionNames.includes(name))
      warn?.(`the unknown option "${name}" is ignored; the options are ${optionNames.join(", ")}`);
    options.set(name, part.slice(equals + 1));
  }
  return options;
}

function keyProblem(method: string, file: string): string | undefined {
  // A pipe can be read only once.
  if (method.startsWith("HS") || !statSync(file).isFile()) return undefined;
  let curve: string | undefined;
  try {
    curve = createPublicKey(readFileSync(file)).asymmetricKeyDetails?.namedCurve;
  } catch {
    // The member fails when it loads the file, but the library's error names neither the file nor the cause.
    return pemProblem(file);
  }
  if (!method.startsWith("ES") || curve === undefined || methodOfCurve[curve] === method) return undefined;
  const fix =
    curve in methodOfCurve ? `set sign-method=${methodOfCurve[curve]}` : "use a P-256 key with ES256";
  return `the key in "${file}" uses the curve ${curve}, which ${method} does not allow, so etcd and JWT libraries reject these tokens; ${fix} on all members`;
}

function pemProblem(file: string): string {
  try {
    readPrivateKey(file);
    return `${file} is not plain PEM; save it as UTF-8, without indentation`;
  } catch (error) {
    return messageOf(error);
  }
}
