/** Builds URLs from hosts, and member names from host names. */
import { isIP } from "node:net";

export function urlOf(scheme: string, host: string, port: number): string {
  return `${scheme}://${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** The first label of a host name, in lower case. An IP address has none. */
export function firstLabel(host: string): string | undefined {
  return isIP(host) === 0 ? host.split(".", 1)[0]!.toLowerCase() : undefined;
}
