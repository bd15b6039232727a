/** Converts a client's address to the form stored in log entries. The port is omitted, as it varies by connection. */
import { isLoopbackHost } from "../../base/net/loopback";

/** The IPv4 address in "192.0.2.1:33188" as a number; 0 for any other kind of address. Allocates nothing. */
export function ipv4Of(remote: string): number {
  let address = 0;
  let part = 0;
  for (let at = 0; at < remote.length; at++) {
    const code = remote.charCodeAt(at);
    if (code >= 0x30 && code <= 0x39) part = part * 10 + code - 0x30;
    else if (code === 0x3a) return address * 256 + part;
    else if (code !== 0x2e) break;
    else {
      address = address * 256 + part;
      part = 0;
    }
  }
  return 0;
}

/** The address without port and brackets, or "unix" for a Unix socket. */
export function hostOf(remote: string): string {
  if (remote === "@") return "unix";
  const port = remote.lastIndexOf(":");
  if (port === -1) return remote;
  return remote.startsWith("[") ? remote.slice(1, port - 1) : remote.slice(0, port);
}

/** Whether a client is known to have connected over loopback or a Unix socket. */
export function isLocalClient(remote: string | undefined): boolean {
  return remote !== undefined && (remote === "@" || isLoopbackHost(hostOf(remote)));
}
