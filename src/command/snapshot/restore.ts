/** `keelson snapshot restore`: creates a data directory from a snapshot, for a member of a new cluster. */
import { existsSync, lstatSync, readdirSync, rmSync, statSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { Catalog } from "../../backup/catalog";
import { lastRecipientsAt } from "../../backup/last-recipients";
import type { DataKeys } from "../../base/crypto/data-keys";
import { keepNewDirectoryOutOfGit } from "../../base/files/git-exclude";
import { hex16 } from "../../base/ids";
import type { MasterKeySources } from "../../base/crypto/master-key-source";
import {
  createMember,
  type FirstState,
  handOver,
  hasUnfinishedLog,
  type MemberPlaces,
} from "../../bootstrap/first-state";
import { hasDatabase } from "../../bootstrap/previous-data";
import { parseFileName } from "../../destination/destination";
import { FolderStore } from "../../destination/folder-store";
import { foundCluster, type InitialMember } from "../../member/membership/bootstrap";
import { unfinishedName } from "../../member/snapshots/generations";
import { lostRevocationsWarning } from "../../state/auth/restored-access";
import type { LastRecipients } from "../../state/lineage";
import { systemDisk } from "../../storage/disk";
import { openKeyRingWith } from "../../storage/encryption/open-ring";
import { keyRingFileName } from "../../storage/encryption/ring-file";
import type { Contents } from "../../storage/etcd-files/import";
import { lockDirectory, lockFileName } from "../../storage/lock";
import {
  BadSnapshot,
  checkDigest,
  convertSnapshot,
  half,
  type Progress,
  type ReadOptions,
} from "../../storage/snapshot-file";
import { logExists } from "../../storage/wal/open-log";
import { complain } from "../framework/output";

/**
 * A data directory counts as empty if it contains only these names. A member or an aborted restore may leave
 * all but the first behind.
 */
const harmlessNames = ["lost+found", lockFileName, unfinishedName, keyRingFileName];

/** The member for which a restore or a migration creates a data directory. */
export interface NewMember extends MemberPlaces {
  readonly name: string;
  readonly initialCluster: readonly InitialMember[];
  /** If undefined, the token is derived from the data, so all members restored from one snapshot get the same token. */
  readonly clusterToken: string | undefined;
  readonly bumpRevision: number;
  readonly markCompacted: boolean;
  /** With a master key, the new directory is encrypted. */
  readonly masterKeys?: MasterKeySources;
  readonly lastRecipients?: LastRecipients | undefined;
}

export interface RestoreOptions extends NewMember, ReadOptions {
  readonly file: string;
}

export interface Restored {
  readonly dataDirectory: string;
  readonly clusterId: string;
  readonly memberId: string;
  readonly clusterToken: string;
  readonly revision: number;
  readonly keys: number;
  readonly leases: number;
  readonly users: number;
  /** Number of alarms that were dropped, because they refer to members of the old cluster. */
  readonly droppedAlarms: number;
  /** See {@link Contents.warning}. */
  readonly warning?: string;
}

/** Describes the data from which a new member is restored. */
interface Origin {
  /** Identifies the restored data. It is the same for all members of the new cluster. */
  readonly sha256: string;
  readonly alarms: number;
}

/**
 * Restores a snapshot of Keelson or etcd. The data directory may be a mount point or a symbolic link.
 * @throws {BadSnapshot}
 */
export async function restore(
  options: RestoreOptions,
  progress: Progress,
  source = options.file,
): Promise<Restored> {
  requireEmpty(options);
  const file = checkDigest(options.file, half(progress, 0), options);
  const lastRecipients = await lastRecipientsBeside(resolve(source));
  return makeDataDirectory({ ...options, lastRecipients }, (path, targetKeys) =>
    convertSnapshot(options.file, file, path, half(progress, 1), {
      ...options,
      targetKeys,
      compression: "by-level",
    }),
  );
}

/** Anyone who can add a manifest beside a backup could also replace the backup, except in a sticky directory. */
async function lastRecipientsBeside(file: string) {
  const series = parseFileName(basename(file))?.series;
  if (series === undefined || statSync(dirname(file)).mode & 0o1000) return undefined;
  // A file is the last resort when manifests are unreadable, so its restore must not depend on them.
  return lastRecipientsAt(new Catalog(new FolderStore(dirname(file))), series).catch(() => undefined);
}

/**
 * Creates a member's data directory from the state database that `fill` writes. The directory must be empty, except for
 * the entries named in `besides`.
 */
export async function makeDataDirectory(
  member: NewMember,
  fill: (databasePath: string, keys: DataKeys) => Origin | Promise<Origin>,
  besides: readonly string[] = [],
): Promise<Restored> {
  requireEmpty(member, besides);
  if (member.walDirectory !== undefined) keepNewDirectoryOutOfGit(member.walDirectory, complain);
  return inNewDirectory(member.dataDirectory, async () => {
    const { dataDirectory, masterKeys = {} } = member;
    const ring = await openKeyRingWith(masterKeys, dataDirectory, systemDisk());
    const [ringPath, hadRing] = [join(dataDirectory, keyRingFileName), ring.isStored];
    let droppedAlarms = 0;
    try {
      await ring.begin(Date.now());
      if (ring.isStored) handOver(ringPath, dataDirectory);
      const made = await createMember({ ...member, dataKeys: ring.keys }, async (path) => {
        const { sha256, alarms } = await fill(path, ring.keys);
        droppedAlarms = alarms;
        const { lastRecipients } = member;
        return {
          ...firstStateOf(member, sha256),
          lineage: lastRecipients && { ancestors: [], lastRecipients },
        };
      });
      return restoredOf(member, made, droppedAlarms);
    } catch (error) {
      if (!hadRing && !hasDatabase(dataDirectory, systemDisk())) rmSync(ringPath, { force: true });
      throw error;
    }
  });
}

/** Call this before an encrypted `source` is restored. */
export function warnIfUnencrypted(source: string, member: NewMember, say: (text: string) => void): void {
  if (member.masterKeys?.key !== undefined) return;
  say(
    `warning: ${source} is encrypted, but the new data directory ${member.dataDirectory} is not; ` +
      "to encrypt it, restore with --encryption-key-file",
  );
}

export function warnOfLostRevocations({ users, warning }: Restored, say: (text: string) => void): void {
  if (warning !== undefined) say(`warning: ${warning}`);
  if (users > 0) say(`warning: ${lostRevocationsWarning}`);
}

function tokenOf({ clusterToken }: NewMember, sha256: string): string {
  return clusterToken ?? `restored-${sha256.slice(0, 16)}`;
}

/**
 * Chooses the ids of the new cluster. Its id always depends on the data, so that members with different data refuse each
 * other. The default token achieves that, except for a bumped revision. Member ids depend on the token only, as in etcd.
 */
export function firstStateOf(member: NewMember, sha256: string): FirstState {
  const { bumpRevision, markCompacted } = member;
  const founding = foundCluster(member.name, member.initialCluster, tokenOf(member, sha256));
  const state = { founding, sha256, bumpRevision, markCompacted };
  if (member.clusterToken === undefined && bumpRevision === 0) return state;
  const { identity } = founding;
  const hash = Bun.SHA256.hash(`${identity.clusterId} ${sha256} ${bumpRevision} ${markCompacted}`, "hex");
  const clusterId = BigInt(`0x${hash.slice(0, 16)}`);
  return { ...state, founding: { ...founding, identity: { ...identity, clusterId } } };
}

export function restoredOf(member: NewMember, made: FirstState & Contents, droppedAlarms: number): Restored {
  const { founding, sha256, revision, keys, leases, users, warning } = made;
  const { dataDirectory } = member;
  const clusterId = hex16(founding.identity.clusterId);
  const memberId = hex16(founding.identity.memberId);
  const clusterToken = tokenOf(member, sha256);
  return {
    dataDirectory,
    clusterId,
    memberId,
    clusterToken,
    revision,
    keys,
    leases,
    users,
    droppedAlarms,
    ...(warning !== undefined && { warning }),
  };
}

/** Creates and locks the data directory for `restore`. If that fails, removes what this function created. */
export async function inNewDirectory(
  dataDirectory: string,
  restore: () => Restored | Promise<Restored>,
): Promise<Restored> {
  const existed = existsSync(dataDirectory);
  keepNewDirectoryOutOfGit(dataDirectory, complain);
  systemDisk().makeDirectory(dataDirectory);
  const lock = lockDirectory(dataDirectory);
  try {
    return await restore();
  } catch (error) {
    rmSync(existed ? join(dataDirectory, lockFileName) : dataDirectory, { recursive: true, force: true });
    throw error;
  } finally {
    lock.release();
  }
}

export function requireEmpty(places: MemberPlaces, besides: readonly string[] = []): void {
  const { dataDirectory, walDirectory } = places;
  const exists = existsSync(dataDirectory);
  if (exists && !statSync(dataDirectory).isDirectory()) {
    throw new BadSnapshot(`--data-dir: ${dataDirectory} is not a directory`);
  }
  if (!exists && lstatSync(dataDirectory, { throwIfNoEntry: false }) !== undefined) {
    throw new BadSnapshot(`--data-dir: ${dataDirectory} is a broken symbolic link`);
  }
  const wasInterrupted = hasUnfinishedLog(places);
  const allowed = new Set([...harmlessNames, ...besides]);
  if (wasInterrupted) allowed.add(walDirectory === undefined ? "log" : relative(dataDirectory, walDirectory));
  if (exists && readdirSync(dataDirectory).some((name) => !allowed.has(name))) {
    throw new BadSnapshot(
      `${dataDirectory} is not empty: a restore never overwrites a member's data. Move the directory elsewhere, or use a different --data-dir`,
    );
  }
  if (walDirectory !== undefined && !wasInterrupted && logExists(walDirectory, systemDisk())) {
    throw new BadSnapshot(
      `--wal-dir: ${walDirectory} contains a member's Raft log, which a restore never overwrites`,
    );
  }
}
