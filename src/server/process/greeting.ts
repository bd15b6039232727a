/**
 * The text printed to the terminal when a member is ready. It shows the member's addresses, how to use it, and who can
 * reach it.
 */
import { resolve } from "node:path";
import type { Server } from "../client-apis";
import { hasTls, isLoopback, isUnspecified, type ServerOptions } from "../../config/server-options";
import { shellQuoted } from "../../base/text/shell-words";
import { keelsonVersion } from "../../base/version";

export function greeting(
  options: ServerOptions,
  { name, clientUrls, consoleUrls, guard }: Pick<Server, "name" | "clientUrls" | "consoleUrls" | "guard">,
  hasUsers = false,
  isStandby = false,
): string {
  const [url] = clientUrls;
  // When started by npm from a source checkout, `keelson` is not on the user's PATH.
  const program = process.env["npm_lifecycle_event"] === undefined ? "keelson" : "npx keelson";
  const tokenFile = guard.ownTokenFile ?? options.adminTokenFile;
  const ctl = `${program} ctl --endpoints=${dialable(url!)}${certificateFlags(options, url!)}`;
  const login = guard.isClosed ? ` --token-file=${shellQuoted(tokenFile!)}` : "";
  const accessLines = guard.isClosed
    ? ["The source requires credentials, so this standby does too.", `Its admin token is in ${tokenFile}.`]
    : access(options, hasUsers);
  const rows = [
    ["Member", name],
    ["Data", resolve(options.dataDirectory)],
    ["Console", consoleAddress(consoleUrls)],
    ["CLI", `${ctl}${login} ${isStandby ? "ls" : "put greeting hello"}`],
    ...accessLines.map((line, at) => [at === 0 ? "Access" : "", line]),
  ];
  const lines = rows.map(([label = "", text = ""]) => `  ${label.padEnd(9)}${text}\n`);
  return `\nKeelson ${keelsonVersion}\n\n${lines.join("")}\n`;
}

/** The TLS flags that `keelson ctl` needs for this URL, with placeholders for the file names. */
function certificateFlags({ clientTls, managed }: ServerOptions, url: string): string {
  if (managed?.isSecure === true)
    return `${clientTls?.certFile === undefined ? "" : " --cacert=CA"} --cluster-secret-file=${shellQuoted(managed.secretFile!)}`;
  if (clientTls === undefined || !/^(?:https|unixs):/.test(url)) return "";
  const server = clientTls.selfSigned === undefined ? " --cacert=CA" : " --insecure-skip-tls-verify";
  return clientTls.needsClientCertificate ? `${server} --cert=CERTIFICATE --key=KEY` : server;
}

/** The address of the console. Unix sockets are left out, because a browser cannot open them. */
function consoleAddress(urls: readonly string[]): string {
  const url = urls.find((one) => /^https?:/.test(one));
  return url === undefined ? "on a Unix socket, which browsers cannot open" : `${dialable(url)}/ui/`;
}

/** Replaces a wildcard address (0.0.0.0 or ::) by 127.0.0.1, because some clients cannot connect to a wildcard. */
function dialable(url: string): string {
  return url.replace(/\/\/(?:0\.0\.0\.0|\[::\])(?=:)/, "//127.0.0.1");
}

function access(options: ServerOptions, hasUsers: boolean): string[] {
  const endpoints = [...options.listenClientEndpoints, ...options.listenClientHttpEndpoints];
  const open = endpoints.filter((endpoint) => !isLoopback(endpoint));
  const where = open.some(isUnspecified) ? "this machine" : open.map(({ url }) => url).join(" or ");
  const someone =
    open.length === 0 ? "local programs only" : `${hasUsers ? "users" : "anyone"} who can reach ${where}`;
  const { clientTls } = options;
  const isLocked = clientTls?.needsClientCertificate === true && endpoints.every(hasTls);
  const isSecure = options.managed?.isSecure === true;
  const authorities =
    clientTls?.trustedCaFile ?? (isSecure ? "the cluster secret" : "the system trust store");
  const who = isLocked ? `anyone with a certificate signed by a CA in ${authorities}` : someone;
  const passwords = options.hasPasswordListeners
    ? ["The console's port requires a password or the admin token instead of a certificate."]
    : [];
  const setup = isSecure
    ? ['"keelson credentials" writes the CA certificate and sets the root password.']
    : [];
  if (hasUsers)
    return [who, "Clients must authenticate and are limited by their roles.", ...passwords, ...setup];
  const token = options.adminTokenFile;
  return [
    who,
    "Authentication is disabled: clients have access to all keys.",
    ...passwords,
    ...(token !== undefined ? [`The console and the REST API require the token in ${token}.`] : []),
    ...(token === undefined && open.length > 0
      ? ["The console and the REST API only accept local requests unless --admin-token-file is set."]
      : []),
  ];
}
