/**
 * Keeps an empty cluster from forming beside backups (`--prevent-empty-start`). After a total loss, members often restart
 * before anybody can ask for a restore.
 */
import { basename, dirname, resolve } from "node:path";
import { publicText } from "../../base/text/public-text";
import { BackupError } from "../../destination/backup-error";
import { parseFileName } from "../../destination/destination";
import { openStore } from "../../destination/open-store";
import type { Store } from "../../destination/store";
import { messageOf } from "../../base/errors";
import type { ServerOptions } from "../../config/server-options";
import type { Waiting } from "../../member/managed/protocol";
import type { Clock } from "../../base/ports";

const recheckMs = 5_000;
/** The files of `keelson init systemd` name this directory, but do not create it. */
const unitDestination = "/var/backups/keelson";

export const containsBackups = publicText` contains backups, so an empty cluster is not created; restore them with --restore-from, or set --prevent-empty-start=off to start empty`;

const obstacleOf = (message: string): Waiting => ({ reason: "restore", message });

type Options = Pick<ServerOptions, "preventEmptyStart" | "s3" | "dataDirectory">;

/** Returns the function for `NodeIo.checkEmptyStart`. */
export function emptyStartCheck(
  destinations: readonly string[],
  options: Options,
  clock: Pick<Clock, "monotonicMs">,
): () => Promise<Waiting | undefined> {
  // Stores are reused, so that a hanging mount does not collect helper processes.
  const stores = new Map<string, Store>();
  const storeAt = (path: string) => stores.getOrInsertComputed(path, () => openStore(path, options.s3));
  const dataDirectory = resolve(options.dataDirectory);
  // A new cluster's own destination need not exist yet. One that the flag names is expected to.
  const mayBeMissing = options.preventEmptyStart === undefined;

  async function obstacleAt(destination: string): Promise<Waiting | undefined> {
    const store = storeAt(destination);
    try {
      if (store.locate !== undefined && (await store.locate(false)) === undefined) {
        if (mayBeMissing || destination === unitDestination || (await isOnOwnVolume(destination)))
          return undefined;
        return obstacleOf(
          `--prevent-empty-start: ${destination} does not exist, so it cannot be checked for backups; mount its ` +
            "file system or, for a new cluster, create the directory",
        );
      }
      if (!(await store.list("")).some((file) => parseFileName(file) !== undefined)) return undefined;
      return { ...obstacleOf(destination + containsBackups), cause: "has-backups" };
    } catch (error) {
      if (mayBeMissing && error instanceof BackupError && error.s3Code === "NoSuchBucket") return undefined;
      return obstacleOf(
        `--prevent-empty-start: cannot check whether ${destination} contains backups: ${messageOf(error)}`,
      );
    }
  }

  /** Whether a missing directory would be on a mounted volume for backups, as in a first installation of the chart. */
  async function isOnOwnVolume(missing: string): Promise<boolean> {
    const parent = dirname(missing);
    const mountPoint = await storeAt(parent).locate!(false);
    if (mountPoint === undefined) return isOnOwnVolume(parent);
    if (mountPoint === "/" || mountPoint === (await storeAt(dataDirectory).locate!(false))) return false;
    const names = await storeAt(parent).list("");
    // An empty directory may be an unused mount point, and a dangling link may lead to one.
    return (parent === mountPoint || names.length > 0) && !names.includes(basename(missing));
  }

  let last: { readonly obstacle: Waiting | undefined; readonly atMs: number } | undefined;
  return async () => {
    if (last === undefined || clock.monotonicMs() >= last.atMs + recheckMs) {
      const obstacles = await Promise.all(destinations.map(obstacleAt));
      last = { obstacle: obstacles.find((one) => one !== undefined), atMs: clock.monotonicMs() };
    }
    return last.obstacle;
  };
}
