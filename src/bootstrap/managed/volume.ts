/** The data directory of a managed member: the file `managed.json`, and the data that a repair has set aside. */
import { basename, dirname, join, resolve } from "node:path";
import { type Static, Type } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import { attempt } from "../../base/attempt";
import { hex16 } from "../../base/ids";
import { noteChecksumOf, volumeFileName } from "../../config/stored-member";
import { removeJoinPlan } from "../../member/membership/join-plan";
import { HexId, oneOf } from "../../member/requests/peer-json";
import type { Disk } from "../../base/ports";
import { ForkShape } from "../../state/managed-record";
import { copyRingFile } from "../../storage/encryption/ring-file";
import { readWholeFile, writeWholeFile } from "../../storage/whole-files";
import { LogDamagedError } from "../../storage/wal/errors";
import { readLogIdentity } from "../../storage/wal/identity";
import { logExists } from "../../storage/wal/open-log";
import { scanLog } from "../../storage/wal/recovery";
import type { LogIdentity } from "../../storage/wal/types";
import { segmentPattern } from "../first-state";
import { hasDatabase, moveInto } from "../previous-data";
import type { NodeIo, NodeOptions } from "./io";
import { FormationShape, type LogEnd, PromiseShape, VolumeId } from "./messages";

const fileFormat = 1;
const fileBytesMax = 1024 ** 2;
/** A folder with this ending may hold the only copy of a write, so only an operator deletes it. */
const keptEnding = "-kept";
const setAsidePattern = /^set-aside-\d+(?:-kept)?$/;
const dataPattern = /^(?:state-\d+|restores)$/;

const NoteShape = Type.Object({
  volumeId: VolumeId,
  promise: Type.Optional(PromiseShape),
  founded: Type.Optional(FormationShape),
  /** The member whose data the volume holds or held. */
  member: Type.Optional(
    Type.Object({
      clusterId: HexId,
      memberId: HexId,
      name: Type.String(),
      /** The host on which it last started. Absent up to release 0.6.0. */
      hostName: Type.Optional(Type.String()),
      /** The value of `--peers` at the member's last start. Absent up to release 0.6.0. */
      peers: Type.Optional(Type.String()),
      walDirectory: Type.Optional(Type.String()),
    }),
  ),
  /** The members of its cluster when it last ran, including itself. Absent up to release 0.5.0. */
  members: Type.Optional(
    Type.Array(
      Type.Object({
        name: Type.String(),
        peerUrls: Type.Array(Type.String()),
        isLearner: Type.Optional(Type.Boolean()),
      }),
    ),
  ),
  /** True if that member has joined in managed mode. */
  wasAdmitted: Type.Optional(Type.Boolean()),
  /** True once a member that was created without managed mode has seen its cluster converted. */
  wasConverted: Type.Optional(Type.Boolean()),
  /** The latest forced recovery that its data descends from. */
  fork: Type.Optional(ForkShape),
  /** The `forkId` of a peer that called this member removed while its own cluster had a quorum. */
  rejectedForkId: Type.Optional(Type.String()),
  /** True if the member has started without `--force-new-cluster-on` since that flag last took effect. */
  mayForceAgain: Type.Optional(Type.Boolean()),
  /** Why that member must never run again. Damage is not stored: each start finds it again, unless it was fixed. */
  retired: Type.Optional(
    Type.Object({ cause: oneOf("diverged", "rolled-back", "removed"), reason: Type.String() }),
  ),
  /** The names of the foreign peers for which that member has stopped, and the `--peers` that led to them. */
  rivals: Type.Optional(Type.Object({ peers: Type.String(), names: Type.Array(Type.String()) })),
  /** The folder that holds the data with which this volume last diverged. */
  divergedFolder: Type.Optional(Type.String()),
  /** The folder into which the data is being moved. */
  settingAside: Type.Optional(Type.String({ pattern: setAsidePattern.source })),
  /** The voters of the cluster that this volume last asked to join, and the `--peers` that led there. */
  seen: Type.Optional(Type.Object({ peers: Type.String(), voterUrls: Type.Array(Type.String()) })),
  /** True if this file was found damaged, so that the volume's past is unknown. */
  wasDamaged: Type.Optional(Type.Boolean()),
});
export type VolumeNote = Static<typeof NoteShape>;

interface LogFacts {
  readonly end: LogEnd;
  /** The member's current term. */
  readonly term: number;
  /** The SHA-256 of the snapshot, if the log began with a restore for a cluster of one. */
  readonly restoredAlone: string | undefined;
}

export const newVolumeId = (rng: NodeIo["rng"]): string => hex16(rng.bits64()) + hex16(rng.bits64());

type Directories = Pick<NodeOptions, "dataDirectory" | "walDirectory">;

export class Volume {
  readonly logDirectory: string;
  readonly #options: Directories;
  readonly #disk: Disk;
  #note: VolumeNote;
  #isStored = false;

  /** Throws if the file cannot be read, or has a newer format. */
  constructor(options: Directories, { disk, rng }: Pick<NodeIo, "disk" | "rng">) {
    const { dataDirectory, walDirectory } = options;
    this.#options = options;
    this.#disk = disk;
    this.logDirectory = walDirectory ?? join(dataDirectory, "log");
    this.#note = { volumeId: newVolumeId(rng) };
    if (!disk.list(dataDirectory).includes(volumeFileName)) return;
    // The previous process may have ended between the rename and the sync. Peers must see only what is durable.
    disk.syncDirectory(dataDirectory);
    const stored = readNote(join(dataDirectory, volumeFileName), disk);
    this.#isStored = stored !== undefined;
    this.#note = stored ?? { ...this.#note, wasDamaged: true };
  }

  get note(): VolumeNote {
    return this.#note;
  }

  /** Makes `note` durable, and then visible. Calls must not overlap. */
  async store(note: VolumeNote): Promise<void> {
    if (this.#isStored && Bun.deepEquals(note, this.#note)) return;
    const { dataDirectory } = this.#options;
    const disk = this.#disk;
    const path = join(dataDirectory, volumeFileName);
    this.#isStored = false;
    const content = { format: fileFormat, checksum: noteChecksumOf(note), note };
    await writeWholeFile(`${path}.tmp`, `${JSON.stringify(content, undefined, 2)}\n`, disk);
    disk.rename(`${path}.tmp`, path);
    disk.syncDirectory(dataDirectory);
    this.#note = note;
    this.#isStored = true;
  }

  hasLog(): boolean {
    return logExists(this.logDirectory, this.#disk);
  }

  hasDatabase(): boolean {
    return hasDatabase(this.#options.dataDirectory, this.#disk);
  }

  logIdentity(): LogIdentity | undefined {
    return readLogIdentity(this.logDirectory, this.#disk);
  }

  /** Reads the whole log, which must not be open. Undefined if it is missing or damaged. */
  readLog(): LogFacts | undefined {
    if (!this.hasLog()) return undefined;
    try {
      const { index, hardState, snapshot } = scanLog(this.logDirectory, this.#disk);
      for (const { file } of index.segments) file.close();
      // A restore has one entry for each founder.
      const restoredAlone = snapshot?.index === 1 ? snapshot.digest.toHex() : undefined;
      return { end: { index: index.lastIndex, term: index.lastTerm }, term: hardState.term, restoredAlone };
    } catch (error) {
      if (error instanceof LogDamagedError) return undefined;
      throw error;
    }
  }

  /** Whether the volume has never held a member's data. */
  isEmpty(): boolean {
    const { member, founded, wasDamaged } = this.#note;
    if (member !== undefined || founded !== undefined || wasDamaged === true) return false;
    return !this.hasLog() && !this.hasDatabase() && this.setAside().length === 0;
  }

  /** The paths of the folders with data that was set aside. */
  setAside(): string[] {
    const { dataDirectory, walDirectory = dataDirectory } = this.#options;
    const directories =
      resolve(walDirectory) === resolve(dataDirectory) ? [dataDirectory] : [walDirectory, dataDirectory];
    return directories.flatMap((directory) =>
      this.#disk
        .list(directory)
        .flatMap((name) => (setAsidePattern.test(name) ? [join(directory, name)] : [])),
    );
  }

  /** The path of {@link VolumeNote.divergedFolder}, until an operator removes it. */
  divergedPath(): string | undefined {
    return this.setAside().findLast((path) => basename(path) === this.#note.divergedFolder);
  }

  /** Excludes all data that is set aside now from automatic deletion. */
  keepSetAside(): void {
    for (const path of this.setAside().filter((one) => !isKept(one))) {
      this.#disk.rename(path, path + keptEnding);
      this.#disk.syncDirectory(dirname(path));
    }
  }

  /** An unused name for {@link VolumeNote.settingAside}. */
  nextSetAside(keeps: boolean): string {
    const numbers = this.setAside().map((path) => Number(/\d+(?=\D*$)/.exec(path)![0]));
    return `set-aside-${Math.max(0, ...numbers) + 1}${keeps ? keptEnding : ""}`;
  }

  /** Moves the data into `folder`, or continues to. Returns its path. */
  async moveAside(folder: string): Promise<string> {
    const { dataDirectory, walDirectory } = this.#options;
    const isData = (name: string) => dataPattern.test(name) || (name === "log" && walDirectory === undefined);
    moveInto(dataDirectory, folder, isData, this.#disk);
    // The log may be on another file system, so it stays in its own directory.
    if (walDirectory !== undefined)
      moveInto(walDirectory, folder, (name) => segmentPattern.test(name), this.#disk);
    await copyRingFile(dataDirectory, join(dataDirectory, folder), this.#disk);
    removeJoinPlan(dataDirectory, this.#disk);
    return join(dataDirectory, folder);
  }
}

export function isKept(setAsidePath: string): boolean {
  return setAsidePath.endsWith(keptEnding);
}

/** The `--wal-dir` with which the member in `dataDirectory` last started. */
export function walDirectoryOf(dataDirectory: string, disk: Disk): string | undefined {
  if (!disk.list(dataDirectory).includes(volumeFileName)) return undefined;
  return readNote(join(dataDirectory, volumeFileName), disk)?.member?.walDirectory;
}

/** Undefined if the file is damaged. */
function readNote(path: string, disk: Disk): VolumeNote | undefined {
  const text = readWholeFile(path, fileBytesMax, disk).toString();
  const { format, checksum, note }: Record<string, unknown> = Object(attempt(() => JSON.parse(text)));
  if (typeof format === "number" && format > fileFormat)
    throw new Error(
      `${path} has format ${format}, but this release supports formats up to ${fileFormat}: start the newer release`,
    );
  return checksum === noteChecksumOf(note) && Value.Check(NoteShape, note) ? note : undefined;
}
