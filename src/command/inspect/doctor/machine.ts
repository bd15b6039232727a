/** Examines the machine on which a stopped member is to run. */
import { randomUUID } from "node:crypto";
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  openSync,
  readFileSync,
  statfsSync,
  unlinkSync,
  writeSync,
} from "node:fs";
import { createServer, isIP } from "node:net";
import { join } from "node:path";
import { type Condition, critical, notChecked, verified, warning } from "../../../base/domain/condition";
import { messageOf } from "../../../base/errors";
import { silentLogger } from "../../../base/log";
import { withoutBrackets } from "../../../base/net/loopback";
import type { ServerOptions } from "../../../config/server-options";
import { TlsFiles } from "../../../transport/tls/tls-files";
import { problemsOr } from "../../../service/status/conditions/list";
import {
  judgeCertificates,
  judgeFsync,
  judgeOpenFiles,
  noCertificates,
} from "../../../service/status/conditions/rules";

const syncsMax = 200;
const syncsMsMax = 2_000;
/** The types of tmpfs and ramfs, from statfs(2). */
const inMemory: ReadonlySet<number> = new Set([0x01021994, 0x858458f6]);

/** Measures fsync latency by writing and syncing a temporary file in the way the Raft log does. */
export function examineDisk(directory: string): Condition {
  let file: number | undefined;
  try {
    if (inMemory.has(statfsSync(directory).type))
      return warning(
        "disk",
        `${directory} is on an in-memory file system, so its data is lost on reboot.`,
        "Move the directory to persistent storage.",
      );
    const path = join(directory, `doctor-${randomUUID()}.tmp`);
    file = openSync(path, "wx", 0o600);
    unlinkSync(path);
    const block = Buffer.alloc(4_096, 1);
    writeSync(file, Buffer.alloc(syncsMax * block.length));
    fdatasyncSync(file);
    const timesMs: number[] = [];
    for (
      const endMs = performance.now() + syncsMsMax;
      timesMs.length < syncsMax && performance.now() < endMs;
    ) {
      const beganAtMs = performance.now();
      writeSync(file, block, 0, block.length, timesMs.length * block.length);
      fdatasyncSync(file);
      timesMs.push(performance.now() - beganAtMs);
    }
    return judgeFsync(
      "in this directory",
      timesMs.sort((a, b) => a - b)[Math.ceil(0.99 * timesMs.length) - 1]!,
    );
  } catch (error) {
    return critical(
      "disk",
      `Cannot write to ${directory}: ${messageOf(error)}.`,
      "Run the command as the user that runs the member. Check the mount and its free space.",
    );
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/** Tries to listen on a URL, and returns the error code on failure. Uses 0.0.0.0 for any host name but localhost. */
function bindProblem(url: string): Promise<string | undefined> {
  const { hostname, port, protocol } = new URL(url);
  const address = hostname === "localhost" ? "127.0.0.1" : withoutBrackets(hostname);
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.on("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    server.listen(
      Number(port || (protocol === "https:" ? 443 : 80)),
      isIP(address) ? address : "0.0.0.0",
      () => server.close(() => resolve(undefined)),
    );
  });
}

export async function examinePorts(all: readonly string[]): Promise<Condition[]> {
  const urls = all.filter((url) => url.startsWith("http"));
  if (urls.length === 0) return [notChecked("ports", "No TCP ports are known for this member.")];
  const findings: Condition[] = [];
  for (const url of urls) {
    const code = await bindProblem(url);
    if (code === "EADDRINUSE") {
      findings.push(
        critical(
          "ports",
          `Another process is listening on ${url}.`,
          "Find the process with ss -ltnp and stop it, or configure a different port.",
        ),
      );
    } else if (code !== undefined) {
      const why = code === "EADDRNOTAVAIL" ? "the address is not assigned to this host" : code;
      findings.push(
        warning(
          "ports",
          `Cannot listen on ${url}: ${why}.`,
          "Change the member's URLs, unless that address is forwarded to this host.",
        ),
      );
    }
  }
  return problemsOr(findings, verified("ports", `Available: ${urls.join(", ")}.`));
}

/** Checks when the TLS certificates expire. Their paths come from the settings, not from the data directory. */
export function examineCertificates(
  { clientTls, peerTls }: ServerOptions,
  urls: readonly string[],
): Condition[] {
  try {
    const ends = [clientTls, peerTls]
      // Skip self-signed certificates, which the member renews itself.
      .flatMap((tls) =>
        tls === undefined || tls.selfSigned !== undefined
          ? []
          : new TlsFiles(tls, silentLogger).current().expiries,
      );
    if (ends.length === 0 && clientTls?.secure !== undefined)
      return [verified("certificates", "The member issues and renews its own certificates.")];
    const none = urls.some((url) => /^\w+s:/.test(url))
      ? notChecked(
          "certificates",
          "No certificate file is specified. Pass --config-file, or set the member's ETCD_ environment variables.",
        )
      : noCertificates;
    return problemsOr(judgeCertificates(ends, Date.now()), none);
  } catch (error) {
    return [
      critical(
        "certificates",
        messageOf(error),
        "Correct the setting, or create new certificates with keelson certs.",
      ),
    ];
  }
}

export function examineOpenFiles(): Condition {
  const limits = "/proc/self/limits";
  const limit = existsSync(limits)
    ? /^Max open files\s+(\d+)/m.exec(readFileSync(limits, "utf8"))?.[1]
    : undefined;
  return limit === undefined
    ? notChecked("descriptors", "Cannot read the open file limit.")
    : judgeOpenFiles("A member started from this shell", undefined, Number(limit));
}
