/** Waits until the directories of a managed member can be written. A volume may be mounted or handed over late. */
import { accessSync, constants } from "node:fs";
import { messageOf } from "../../base/errors";
import type { Logger } from "../../base/log";
import type { ServerOptions } from "../../config/server-options";
import { systemDisk } from "../../storage/disk";
import { lockDirectory } from "../../storage/lock";
import type { SecretFile } from "../../transport/peer/cluster-secret";
import { bindServerPorts } from "../ports";
import { openTls } from "../tls";
import { WaitingApis } from "../waiting-apis";

const retryMs = 1_000;
const unwritableCodes = new Set(["EACCES", "EPERM", "EROFS", "ENOSPC", "EDQUOT"]);

const isUnwritable = (error: unknown) => unwritableCodes.has(String((error as NodeJS.ErrnoException).code));

function problemOf({ dataDirectory, walDirectory = dataDirectory }: ServerOptions): string | undefined {
  for (const directory of new Set([dataDirectory, walDirectory])) {
    try {
      systemDisk().makeDirectory(directory);
      accessSync(directory, constants.W_OK);
      lockDirectory(directory).release();
    } catch (error) {
      if (!isUnwritable(error)) throw error;
      return `cannot write to ${directory} (${messageOf(error)}); check its owner, permissions and free space`;
    }
  }
  return undefined;
}

/** Answers probes meanwhile. `waiting` is called with the reason at each attempt. */
export async function awaitWritableDirectories(
  options: ServerOptions,
  log: Logger,
  secrets: SecretFile | undefined,
  waiting: (message: string) => void,
): Promise<void> {
  let message = problemOf(options);
  if (message === undefined) return;
  const ports = await (async () =>
    bindServerPorts(options, log, openTls(options, log, secrets?.cas)))().catch((error: unknown) => {
    // Self-signed certificates are stored in the data directory.
    if (options.clientTls === undefined && options.peerTls === undefined) throw error;
    log.warn("cannot answer probes while waiting for the data directory", { error: messageOf(error) });
  });
  const apis = ports ? new WaitingApis(ports, options, secrets) : undefined;
  apis?.open();
  try {
    for (let logged = ""; message !== undefined; message = problemOf(options)) {
      if (message !== logged) log.warn(`managed mode: ${message}`, { reason: "disk" });
      logged = message;
      if (apis !== undefined) apis.waiting = { reason: "disk", message };
      waiting(message);
      await Bun.sleep(retryMs);
    }
  } finally {
    apis?.closeSessions();
    if (ports) await ports.close();
  }
}
