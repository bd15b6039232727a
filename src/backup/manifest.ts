/**
 * A backup consists of a snapshot, NAME.db, and a manifest, NAME.json, written once the snapshot is verified.
 */
import { type Static, Type } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import type { Rng } from "../base/rng";
import { parseJsonObject } from "../base/text/json-object";
import { AncestorShape } from "../state/lineage";
import { parseFileName } from "../destination/destination";
import { BackupError } from "../destination/backup-error";
import { StateHashShape } from "./state-hash";

/** The format version of manifests and log segments. */
export const backupFormat = 1;
/** The format number in the manifest of an encrypted backup. The encrypted snapshot is still named NAME.db. */
const encryptedFormat = 2;

const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const TimeMs = Type.Integer({ minimum: 0, maximum: 1e15 });
const ManifestShape = Type.Object({
  name: Type.String(),
  series: Type.String(),
  cluster: Type.String({ pattern: "^[0-9a-f]{16}$" }),
  /** The time for which this backup was scheduled. Absent for a backup outside the schedule. */
  dueAtMs: Type.Optional(TimeMs),
  takenAtMs: TimeMs,
  tookMs: Count,
  /** For a standby: the backup has all writes of the source up to this time. */
  standbyUntilMs: Type.Optional(TimeMs),
  revision: Count,
  appliedIndex: Count,
  appliedTerm: Count,
  /**
   * The alarms that were active when the backup was taken. They are stored here because the snapshot omits them.
   * Without the alarms, a replay of the archived log would accept writes that the cluster refused.
   */
  alarms: Type.Array(Type.Object({ member: Type.String({ pattern: "^[0-9a-f]{16}$" }), type: Count })),
  bytes: Count,
  /** See `databaseBytesOf` in `restore-space.ts`. Absent up to release 0.4.0. */
  databaseBytes: Type.Optional(Count),
  /** SHA-256 of the whole file as it is stored, as `sha256sum` prints it. */
  sha256: Type.String({ pattern: "^[0-9a-f]{64}$" }),
  /** The hash of the live store. Absent before release 0.3.0, and if a compaction came first. */
  hashkv: Type.Optional(StateHashShape),
  /** The hashes of all other tables and kinds in the snapshot. Absent up to release 0.4.0. */
  tables: Type.Optional(Type.Record(Type.String(), Type.String())),
  /** Present if the snapshot is an age file. */
  encryption: Type.Optional(
    Type.Object({
      recipients: Type.Array(Type.String({ pattern: "^age1[0-9a-z]{58}$" })),
      /**
       * The encrypted `hashkv`, as an age file in base64. The hash is a CRC, so in plaintext it could reveal a short
       * value.
       */
      hashkv: Type.Optional(Type.String()),
      /** The same for `tables`. */
      tables: Type.Optional(Type.String()),
      /** Set if the data directory was encrypted too. Absent up to release 0.8.0. */
      isEncryptedAtRest: Type.Optional(Type.Boolean()),
    }),
  ),
  /** How often the cluster's recipients had changed when the backup started. Absent before release 0.4.0. */
  recipientChanges: Type.Optional(Count),
  /** Checksums of replaced recipients, needed after a recovery to an earlier point. Absent before release 0.6.0. */
  replacedRecipients: Type.Optional(Type.Array(Count)),
  /** The series that this one was restored from or has replaced, nearest first. Absent before release 0.3.0. */
  ancestors: Type.Optional(Type.Array(AncestorShape)),
});
export type Backup = Readonly<Static<typeof ManifestShape>>;

/** The file that says that this backup is its cluster's last at the destination. A later backup makes it void. */
export const movedMarkOf = ({ name }: Backup): string => `moved-${name}.txt`;

function randomHex(rng: Rng, digits: number): string {
  return rng
    .below(16 ** digits)
    .toString(16)
    .padStart(digits, "0");
}

export function newSeries(rng: Rng): string {
  return randomHex(rng, 8);
}

/** The name has a random suffix, so that two leaders never write the same file. */
export function newBackupName(takenAtMs: number, series: string, rng: Rng): string {
  const stamp = new Date(takenAtMs).toISOString().replace(/[-:]|\.\d+/g, "");
  return `${stamp}-${series}-${randomHex(rng, 6)}`;
}

export function encodeManifest(backup: Backup): Buffer {
  const checksum = Bun.hash.crc32(JSON.stringify(backup));
  const format = backup.encryption === undefined ? backupFormat : encryptedFormat;
  return Buffer.from(`${JSON.stringify({ format, checksum, backup }, undefined, 2)}\n`);
}

export function decodeManifest(file: string, bytes: Buffer): Backup {
  // Invalid JSON fails the check below.
  const { format, checksum, backup } = parseJsonObject(bytes.toString()) ?? {};
  if (typeof format === "number") refuseNewerFormat(file, format, encryptedFormat);
  if (
    Value.Check(ManifestShape, backup) &&
    checksum === Bun.hash.crc32(JSON.stringify(backup)) &&
    file === `${backup.name}.json` &&
    backup.series === parseFileName(file)?.series
  ) {
    return backup;
  }
  throw new UnreadableFile(
    `${file} is truncated or corrupt`,
    "the matching .db file can still be restored as a snapshot",
  );
}

/** A file cannot be decoded. The advice does not apply when a restore skips the file. */
export class UnreadableFile extends BackupError {
  constructor(problem: string, advice: string) {
    super("damaged", { problem, advice });
  }
}

/** A newer release wrote the manifest. A restore may skip a corrupt manifest, but must fail on this one. */
export class NewerFormat extends UnreadableFile {}

export function refuseNewerFormat(file: string, format: number, newest = backupFormat): void {
  if (format > newest)
    throw new NewerFormat(`${file} has format ${format}, written by a newer Keelson`, "use that version");
}
