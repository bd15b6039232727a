/** The `keelson` and curl commands that do the same as a page. */
import { isUtf8 } from "node:buffer";

import { standbyTokenFileOf } from "../../../config/standby-settings";
import { basePath } from "../../../api/paths";
import { fromBinaryString } from "../../../base/bytes";
import type { SearchText } from "../../../service/browse/key-search";
import { type Command, shellQuoted } from "../../components/values";
import type { PageRequest } from "../../page";
import { escapeBytes } from "../../query";
import { clientUrlOf } from "../../words";
import { argumentOf } from "../../../base/text/shell-words";
import { confirmationOf } from "../../../service/safeguards/protection";

export { argumentOf };

/** The REST path of a key. Keys with "." or ".." segments use base64, because clients normalise such paths. */
function keyPath(key: Uint8Array): string {
  const escaped = escapeBytes(key);
  const dots = /(?:^|\/)\.{1,2}(?:\/|$)/.test(Buffer.from(key).toString("latin1"));
  return dots ? `/kv64/${Buffer.from(key).toString("base64url")}` : `/kv/${escaped}`;
}

/** A curl command for a path of the REST API. */
export function curl(origin: string, path: string, options = ""): Command {
  return { tool: "curl", text: `curl ${options === "" ? "" : `${options} `}'${origin}${basePath}${path}'` };
}

/** A curl command that sends JSON to a path of the REST API. */
export function curlJson(origin: string, method: "POST" | "PUT", path: string, body: object): Command {
  return curl(
    origin,
    path,
    `-X ${method} -H 'Content-Type: application/json' -d ${shellQuoted(JSON.stringify(body))}`,
  );
}

/** A curl command for one key. */
export function curlKey(origin: string, key: Uint8Array, options = "", query = ""): Command {
  return curl(origin, keyPath(key) + query, options);
}

/** What a command needs to reach this member. The user and the TLS files come from the shell's environment. */
export type Connection = Pick<PageRequest, "origin" | "needsUser" | "hasAdminToken" | "services" | "call">;

export function settingOf({ services, call }: Connection, flag: string): string | undefined {
  return services.status.ownSettings(call).find(({ name }) => name === flag)?.value || undefined;
}

/** Without "--", an argument that begins with a dash would be parsed as a flag. */
function withArguments(command: string, quoted: readonly string[]): Command {
  const needsDashes = !command.endsWith(" --") && quoted.some((word) => /^\$?'?-/.test(word));
  return { tool: "keelson", text: [command, ...(needsDashes ? ["--"] : []), ...quoted].join(" ") };
}

/** The flag that the REST API requires for the admin token, with a leading space. Empty if none is required. */
export function tokenOption(connection: Connection): string {
  if (!connection.hasAdminToken || connection.needsUser) return "";
  const standbyFile = standbyTokenFileOf(settingOf(connection, "data-dir") ?? "");
  return ` --token-file ${shellQuoted(settingOf(connection, "admin-token-file") ?? standbyFile)}`;
}

/** A `keelson` command that uses the REST API. `command` is trusted text; `texts` are quoted and appended. */
export function keelson(connection: Connection, command: string, ...texts: readonly string[]): Command {
  return keelsonWith(connection, command, {}, ...texts.map((text) => text.replaceAll("\0", "")))!;
}

/**
 * Like {@link keelson}, for flag values and arguments that are users' bytes. Flags without a value are omitted.
 * Undefined if something cannot be written in a shell.
 */
export function keelsonWith(
  connection: Connection,
  command: string,
  flags: Readonly<Record<string, string | Uint8Array | undefined>>,
  ...values: readonly (string | Uint8Array)[]
): Command | undefined {
  const quote = (value: string | Uint8Array) =>
    argumentOf(typeof value === "string" ? Buffer.from(value) : value);
  const words = Object.entries(flags).flatMap(([name, value]) =>
    value?.length ? [`--${name}`, quote(value)] : [],
  );
  const quoted = values.map(quote).filter((word) => word !== undefined);
  if (words.includes(undefined) || quoted.length < values.length) return undefined;
  const start = `keelson ${command} --endpoints ${shellQuoted(connection.origin)}${tokenOption(connection)}`;
  return withArguments([start, ...words].join(" "), quoted);
}

/** The browser's origin, unless that may be a listener for HTTP only, which does not serve gRPC. */
function grpcEndpointOf(connection: Connection): string {
  const { origin, services, call } = connection;
  if (!services.status.hasHttpListeners) return origin;
  return clientUrlOf(services.status.view(call), origin);
}

/** A `keelson ctl` command. `bytes` are its last arguments. Undefined if one of them cannot be written in a shell. */
export function ctl(
  connection: Connection,
  command: string,
  ...bytes: readonly Uint8Array[]
): Command | undefined {
  const quoted = bytes.map(argumentOf).filter((word) => word !== undefined);
  if (quoted.length < bytes.length || command.includes("\0")) return undefined;
  return withArguments(
    `keelson ctl --endpoints ${shellQuoted(grpcEndpointOf(connection))} ${command}`,
    quoted,
  );
}

/** A `keelson ctl` command that uses only the REST API. */
export function restCtl(connection: Connection, command: string): Command | undefined {
  if (command.includes("\0")) return undefined;
  const text = `keelson ctl --endpoints ${shellQuoted(connection.origin)} ${command}${tokenOption(connection)}`;
  return { tool: "keelson", text };
}

/**
 * Formats " --flag=VALUE". If the bytes cannot be written in a shell, the value is a NUL byte, which makes {@link ctl}
 * return undefined.
 */
export function option(flag: string, bytes: Uint8Array): string {
  return ` --${flag}=${argumentOf(bytes) ?? "\0"}`;
}

export function searchOptions(search: SearchText | undefined): string {
  if (search === undefined) return "";
  const { text, inValues, matchCase } = search;
  return `${option("find", fromBinaryString(text))}${inValues ? " --values" : ""}${matchCase ? " --case-sensitive" : ""}`;
}

/** The flags of `ctl` that confirm deleting keys under protected prefixes. */
export function confirmFlags(guards: readonly string[]): string {
  return guards.map((guard) => option("confirm", fromBinaryString(guard))).join("");
}

/** Joins commands, one per line. Returns undefined if the list is empty or contains undefined. */
export function joined(lines: readonly (Command | undefined)[]): Command | undefined {
  if (lines.length === 0 || lines.includes(undefined)) return undefined;
  return { tool: lines[0]!.tool, text: lines.map((line) => line!.text).join("\n") };
}

/** Leaves out commands that are undefined. */
export function commands(...some: readonly (Command | undefined)[]): Command[] {
  return some.filter((command) => command !== undefined);
}

/** A query parameter for bytes: as text if they are valid UTF-8, otherwise in base64url. */
export function bytesParameter(name: string, bytes: Uint8Array): string {
  return isUtf8(bytes)
    ? `${name}=${escapeBytes(bytes)}`
    : `${name}64=${Buffer.from(bytes).toString("base64url")}`;
}

/** A curl command that sends a transaction to the REST API. `guards` are the protected prefixes to confirm. */
export function curlTxn(origin: string, body: object, guards: readonly string[] = []): Command {
  const text = JSON.stringify(body).replace(
    /[\u007f-\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
  return curl(
    origin,
    "/txn",
    `-H 'Content-Type: application/json'${confirmOption(guards)} -d ${shellQuoted(text)}`,
  );
}

/** The curl option that confirms deleting keys under protected prefixes (`guards`). The text begins with a space. */
export function confirmOption(guards: readonly string[]): string {
  return guards.length === 0 ? "" : ` -H ${shellQuoted(`Keelson-Confirm: ${confirmationOf(guards)}`)}`;
}
