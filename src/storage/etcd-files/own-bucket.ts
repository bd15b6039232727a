/**
 * Writes and reads the bucket "keelson" of a snapshot. The bucket holds Keelson's own data, and etcd ignores it.
 * All values are JSON.
 *
 *     facts        {format, appliedIndex, appliedTerm, revision, compactedRevision, members: [name], versions}
 *     results/N    [[key, timeMs, requestHash, result, checksum]], bytes in base64
 *     settings/N   [[name, value]], the rows whose kind has the export fate "keep" or "keep-unless-compacted"
 *     times/N      [[revision, timeMs]], each as the difference from the one before
 */
import { firstLevel } from "../../base/feature-level";
import type { LogIndex, Revision, Term } from "../../base/ids";
import { generationKind } from "../../state/auth/generations";
import { featureLevelKind } from "../../state/cluster-table";
import { DamagedStateError } from "../../state/database/damage";
import { decodeStored, keyOf, owns } from "../../state/database/kinds";
import { decodeRecordRow } from "../../state/database/named-records";
import type { Journal } from "../../state/database/position";
import type { SettingsTable } from "../../state/database/settings-table";
import { TimeMarks } from "../../state/history/time-marks";
import { checkedResultRow, type ResultRow } from "../../state/idempotency/result-rows";
import { StoredResults } from "../../state/idempotency/stored-results";
import { lineageKind } from "../../state/lineage";
import { restoreKind } from "../../state/restore/restores";
import { storedKinds } from "../../state/stored-kinds";
import { BadSnapshot } from "../bad-snapshot";
import type { BoltReader } from "./bolt-reader";
import { bucketOf, type BucketSource, type Entry } from "./bolt-writer";

const bucketName = "keelson";
const factsKey = Buffer.from("facts");
/**
 * The bucket's format version. Readers skip unknown keys. Raise the version only for new data that older readers must
 * not skip.
 */
const ordinaryFormat = 1;
/**
 * The format of a standby's snapshot. The layout is the same, but a restore must end the standby role. Releases before
 * 0.7.0 cannot do that, so they must refuse the file.
 */
const standbyFormat = 2;
const newestFormat = standbyFormat;
/** A long list is split over numbered keys, such as `times/N`. This is the approximate size of each key's value. */
const valueLengthMax = 256 * 1024;

/** What this file needs from a `BoltReader`. */
type BucketReader = Pick<BoltReader, "path" | "get" | "entries">;

export interface OwnFacts {
  readonly appliedIndex: LogIndex;
  readonly appliedTerm: Term;
  readonly revision: Revision;
  readonly compactedRevision: Revision;
  readonly members: readonly string[];
  /** The number of key versions in the file, not counting the keyless placeholders that `--bump-revision` adds. */
  readonly versions?: number;
  /**
   * The file is from a standby that has authentication enabled, although its source does not. etcd's bucket has the
   * source's setting, so that an etcd restored from the file accepts its clients. Keelson enables it again.
   */
  readonly hasOwnAuth?: true;
  /** The file is from a standby whose passwords were suspended. */
  readonly hasOutdatedPasswords?: true;
}

interface OwnContent {
  readonly facts: OwnFacts;
  readonly isStandby: boolean;
  readonly results: Iterable<ResultRow>;
  readonly settings: Iterable<readonly [name: string, value: string]>;
  readonly times: Iterable<readonly [revision: Revision, timeMs: number]>;
}

export function ownBucket({ facts, isStandby, results, settings, times }: OwnContent): BucketSource {
  const format = isStandby ? standbyFormat : ordinaryFormat;
  let before: readonly [number, number] = [0, 0];
  return bucketOf(bucketName, [
    [factsKey, Buffer.from(JSON.stringify({ format, ...facts }))],
    ...entriesOf("results", results, (row) =>
      row.map((cell) => (typeof cell === "number" ? cell : cell.toBase64())),
    ),
    ...entriesOf("settings", settings, (row) => row),
    ...entriesOf("times", times, (mark) => {
      const difference = [mark[0] - before[0], mark[1] - before[1]];
      before = mark;
      return difference;
    }),
  ]);
}

function entriesOf<Row>(kind: string, rows: Iterable<Row>, jsonOf: (row: Row) => unknown): Entry[] {
  const entries: Entry[] = [];
  let text = "";
  const flush = (): void => {
    const key = `${kind}/${String(entries.length).padStart(8, "0")}`;
    entries.push([Buffer.from(key), Buffer.from(`[${text.slice(1)}]`)]);
    text = "";
  };
  for (const row of rows) {
    text += `,${JSON.stringify(jsonOf(row))}`;
    if (text.length > valueLengthMax) flush();
  }
  if (text !== "") flush();
  return entries;
}

/**
 * Reads the metadata in the bucket "keelson". Returns undefined if the metadata is missing or stale. It is stale once
 * etcd has written keys to the file, because etcd never updates this bucket.
 * `written` is the revision of the file's last key change.
 * @throws {BadSnapshot} for a newer format.
 */
export function ownFacts(reader: BucketReader, written: Revision): OwnFacts | undefined {
  const value = reader.get(bucketName, factsKey);
  if (value === undefined) return undefined;
  const facts = parse(reader, value) as OwnFacts & { readonly format: number };
  if (facts.format > newestFormat) {
    throw new BadSnapshot(
      `${reader.path} has format ${facts.format}, written by a newer Keelson; this release supports ` +
        `formats up to ${newestFormat}: use the newer version`,
    );
  }
  const numbers = [facts.appliedIndex, facts.appliedTerm, facts.revision, facts.compactedRevision];
  if (!numbers.every(Number.isSafeInteger) || !Array.isArray(facts.members)) throw damaged(reader);
  return written <= facts.revision ? facts : undefined;
}

/** The feature level of the cluster that saved the file. A file that etcd saved counts as the first level. */
export function savedFeatureLevel(reader: BucketReader): number {
  for (const [name, text] of settingsOf(reader)) {
    if (name === featureLevelKind.name)
      return asSnapshotDamage(reader, () => decodeStored(featureLevelKind.codec, name, text).level);
  }
  return firstLevel;
}

/** The credential generations by user name. They stay valid even if etcd has since written to the file. */
export function savedGenerations(reader: BucketReader): Map<string, number> {
  const rows = settingsOf(reader)
    .filter(([name]) => owns(generationKind, name))
    .map(
      ([name, text]) =>
        [keyOf(generationKind, name), decodeStored(generationKind.codec, name, text)] as const,
    );
  return asSnapshotDamage(reader, () => new Map(rows));
}

/** See `EtcdDatabase.restoredRevision`. */
export function savedRestoreRevision(reader: BucketReader): Revision {
  const revisions = settingsOf(reader).flatMap(([name, text]) => {
    if (owns(restoreKind, name)) {
      const { done, reset } = decodeRecordRow(restoreKind, name, text);
      return done === undefined || reset !== undefined ? [] : [done.revision];
    }
    const lineage = owns(lineageKind, name) ? decodeStored(lineageKind.codec, name, text) : undefined;
    return lineage?.restored ? [lineage.restored.newRevision] : [];
  });
  return asSnapshotDamage(reader, () => Math.max(0, ...revisions));
}

function* settingsOf(reader: BucketReader): Generator<[name: string, text: string], void> {
  // `ownFacts` throws for a newer format, so the rows of such a file are never interpreted.
  if (ownFacts(reader, 0) === undefined) return;
  for (const { key, value } of reader.entries(bucketName))
    if (key.toString().startsWith("settings/")) yield* rowsOf(reader, value, "", "");
}

/** Writes the rows of the bucket into the open transaction of a new database. */
export function restoreOwnBucket(
  reader: BucketReader,
  facts: OwnFacts,
  journal: Journal,
  settings: SettingsTable,
): void {
  const { position } = journal;
  position.appliedTerm = facts.appliedTerm;
  const times = new TimeMarks(journal);
  const results = new StoredResults(journal);
  // Some settings, such as moments, need key versions that are gone if etcd has compacted this file.
  // There are two signs of such a compaction. If etcd began it, the compacted revision has changed. If Keelson began it
  // and etcd finished it, the file has fewer key versions than `facts.versions`.
  const lacksRows = position.nextSequence - 1 < (facts.versions ?? 0);
  const wasCompacted = position.compactedRevision !== facts.compactedRevision || lacksRows;
  const importSetting = (name: string, text: string): void => {
    const kind = storedKinds.kindOf(name);
    if (kind?.export === "drop" || (wasCompacted && kind?.export === "keep-unless-compacted")) return;
    asSnapshotDamage(reader, () => {
      if (kind?.layout === "record") decodeRecordRow(kind, name, text);
      settings.import(name, text);
    });
  };
  let [revision, timeMs] = [0, 0];
  for (const { key, value } of reader.entries(bucketName)) {
    const [kind] = key.toString().split("/");
    if (kind === "times") {
      for (const step of rowsOf(reader, value, 0, 0)) times.add((revision += step[0]), (timeMs += step[1]));
    } else if (kind === "settings") {
      for (const [name, text] of rowsOf(reader, value, "", "")) {
        importSetting(name, text);
      }
    } else if (kind === "results") {
      for (const [name, atMs, hash, result, checksum] of rowsOf(reader, value, "", 0, "", "", 0)) {
        const bytes = (text: string) => Uint8Array.fromBase64(text);
        const row: ResultRow = [bytes(name), atMs, bytes(hash), bytes(result), checksum];
        asSnapshotDamage(reader, () => results.insert(checkedResultRow(row)));
      }
    }
  }
}

function asSnapshotDamage<Result>(reader: BucketReader, work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    if (!(error instanceof DamagedStateError)) throw error;
    throw new BadSnapshot(`${reader.path} is damaged: ${error.what}`);
  }
}

/** Parses `value` as a JSON array of rows. Each cell must have the same type as the matching cell of `example`. */
function rowsOf<Row extends unknown[]>(reader: BucketReader, value: Buffer, ...example: Row): Row[] {
  const rows = parse(reader, value);
  const fits = (row: unknown) =>
    Array.isArray(row) && example.every((cell, at) => typeof row[at] === typeof cell);
  if (!Array.isArray(rows) || !rows.every(fits)) throw damaged(reader);
  return rows as Row[];
}

function parse(reader: BucketReader, value: Buffer): unknown {
  try {
    return JSON.parse(value.toString()) ?? {};
  } catch {
    throw damaged(reader);
  }
}

function damaged({ path }: BucketReader): BadSnapshot {
  return new BadSnapshot(`${path} is damaged: its bucket ${bucketName} cannot be read`);
}
