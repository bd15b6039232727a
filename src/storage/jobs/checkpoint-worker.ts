/**
 * The Worker that runs SQLite's checkpoints, and so the only writer of the database file. It also maintains
 * images, which are copy-on-write views of the file: pages are saved before a checkpoint overwrites them.
 */
import type { Database } from "bun:sqlite";
import { closeSync, fdatasyncSync, fstatSync, openSync, readSync, unlinkSync, writeSync } from "node:fs";
import type { DatabaseFacts } from "../ports";
import { systemDisk } from "../disk";
import { isDiskFull } from "../disk-full";
import { connect } from "../connection";
import { extentsOfPages, extentsOfRange, pacedMsOf, Writeback } from "../writeback";
import { answerJobs, NoSpaceError } from "./job-thread";
import { eraseUnused } from "./unused-space";

/** The jobs of this Worker. */
export type CheckpointJob =
  /**
   * The first job. Opens all needed files in advance, so that checkpoints work even if the process runs out of file
   * descriptors. Returns the descriptor of the database file; see {@link HeldFile.source}.
   */
  | { readonly kind: "open"; readonly path: string }
  | {
      readonly kind: "checkpoint";
      readonly mode: "PASSIVE" | "RESTART" | "TRUNCATE";
      readonly busyTimeoutMs: number;
      /** Disk space that this checkpoint may use for `saveOldPages`, in addition to the pages already saved. */
      readonly oldPageBytesMax: number;
    }
  /**
   * Starts a read transaction, so that the next checkpoint copies no later commit. That checkpoint or "unpin" ends it.
   * Returns how many milliseconds it takes to write its pages at a limited rate.
   */
  | { readonly kind: "pin" }
  | { readonly kind: "unpin" }
  /**
   * Writes the next dirty pages of `file` to disk at a limited rate. Returns true when all are written. The last "pin"
   * or "erase" job determines the list of pages.
   */
  | { readonly kind: "write-back"; readonly file: "wal" | "database" }
  /** Creates an image, a copy-on-write view of the database file. Must directly follow a complete checkpoint. */
  | { readonly kind: "hold"; readonly id: number; readonly after: CheckpointOutcome }
  | { readonly kind: "release"; readonly id: number }
  /**
   * Starts or ends an erasure, which zeroes the file's unused space. During it, checkpoints record the pages they
   * change.
   */
  | { readonly kind: "begin-erasure" | "end-erasure" }
  /** Erases up to `pagesMax` pages. Must directly follow a complete checkpoint, and there must be no image. */
  | { readonly kind: "erase"; readonly pagesMax: number }
  /** Syncs the database file. */
  | { readonly kind: "sync" }
  /** Closes the Worker's files. No job may follow. */
  | { readonly kind: "close" };

export interface CheckpointOutcome {
  /** True when another connection has blocked the checkpoint. */
  readonly busy: boolean;
  /** Number of pages in SQLite's WAL, and how many of them were copied to the database file. */
  readonly logPages: number;
  readonly checkpointedPages: number;
  /** Identifies the WAL. SQLite chooses a new value each time it restarts the WAL. */
  readonly salt: string;
}

/** An image is a view of the database file as it was at one checkpoint. These fields are needed to read one. */
export interface HeldFile {
  readonly facts: DatabaseFacts;
  /** Descriptor of the live database file. Closing it while the database is open would drop SQLite's locks. */
  readonly source: number;
  /** Descriptor of the scratch file in which old pages are saved before a checkpoint overwrites them. */
  readonly aside: number;
  /**
   * `places[n]` is the slot in `aside` where page n was saved, or 0 if the page is unchanged in the live file. Pages
   * and slots count from 1. The slot is set before the page is overwritten. So a page read from the live file is valid
   * if `places[n]` is still 0 after the read.
   *
   * `places[0]` is a flag: 1 means that saving a page failed, and the image is invalid.
   */
  readonly places: Int32Array;
}

export interface ErasureProgress {
  readonly leftPages: number;
  readonly totalPages: number;
}

interface Image extends HeldFile, WalScan {
  /** Number of pages saved so far. */
  count: number;
}

interface Erasure extends WalScan {
  /** The pages before this one were erased, except for those that have `changed` since. */
  nextPage: number;
  readonly changed: Set<number>;
}

interface WalScan {
  /** Where the next scan for changed pages resumes: after `frames` frames, if SQLite's WAL still has this `salt`. */
  salt: string;
  frames: number;
}

const pageBytes = 4096;
const walHeaderBytes = 32;
const frameHeaderBytes = 24;
const frameBytes = frameHeaderBytes + pageBytes;
/** The time limit of one "write-back" job. The caller can stop pacing only between jobs. */
const writebackJobMs = 40;

let path = "";
let database: Database | undefined;
/** File descriptor of SQLite's WAL. Unlike `source`, it is safe to close, because SQLite holds no locks on the WAL. */
let wal = -1;
let source = -1;
const images = new Map<number, Image>();
let erasure: Erasure | undefined;
/** A second connection. Its read transaction limits what a checkpoint copies. */
let reader: Database | undefined;
/** The position in SQLite's WAL up to which frames have been copied to the database file. */
let copied: WalScan = { salt: "", frames: 0 };
const writebacks: { wal?: Writeback; database?: Writeback } = {};

function open(): number {
  const opened = connect(path, "write");
  try {
    opened.run("PRAGMA wal_autocheckpoint = 0");
    opened.run("PRAGMA synchronous = FULL");
    // Read once now, because SQLite opens the WAL lazily and the process may later run out of file descriptors.
    reader = connect(path, "write");
    reader.run("PRAGMA busy_timeout = 5000; PRAGMA user_version");
    wal = openSync(`${path}-wal`, "r");
    // `source` is opened last, so that the `catch` below never has to close it. Closing any descriptor of the database
    // file would drop SQLite's locks.
    source = openSync(path, "r+");
    database = opened;
    return source;
  } catch (error) {
    if (wal >= 0) closeSync(wal);
    wal = -1;
    reader?.close(true);
    reader = undefined;
    opened.close(true);
    throw error;
  }
}

function checkpoint({
  mode,
  busyTimeoutMs,
  oldPageBytesMax,
}: CheckpointJob & { kind: "checkpoint" }): CheckpointOutcome {
  if (database === undefined) throw new Error("no database is open");
  const salt = saltOfWal();
  try {
    database.run(`PRAGMA busy_timeout = ${busyTimeoutMs}`);
    // This checkpoint must not copy commits made after `saveOldPages`: they would overwrite pages that were not saved.
    // An open read transaction prevents that, because SQLite does not checkpoint commits newer than an active reader.
    // In the other modes writes are paused, so no read transaction is needed.
    if (mode === "PASSIVE" && (images.size > 0 || erasure !== undefined)) beginRead();
    for (const image of images.values()) saveOldPages(image, oldPageBytesMax / images.size);
    if (erasure !== undefined) noteChangedPages(erasure);
    const row = database.query<unknown, []>(`PRAGMA wal_checkpoint(${mode})`).values()[0] as number[];
    if (row[2]! >= 0) copied = { salt, frames: row[2]! };
    return { busy: row[0] !== 0, logPages: row[1]!, checkpointedPages: row[2]!, salt };
  } catch (error) {
    const { code = "" } = error as { code?: string };
    // Another connection holds a lock. That is reported as `busy`, not as an error.
    if (code.startsWith("SQLITE_BUSY")) return { busy: true, logPages: 0, checkpointedPages: 0, salt };
    // SQLite does not say why a write failed, so check whether the disk is full. If it is, the checkpoint can be
    // retried: SQLite copies the pages of a failed checkpoint again. A failed sync is never retried, because it may
    // have lost pages of the WAL or of earlier checkpoints, which SQLite would not write again.
    if (/^SQLITE_IOERR_(?:WRITE|TRUNCATE)$/.test(code) && isDiskFull(systemDisk(), scratchPath()))
      throw new NoSpaceError(String(error));
    throw error;
  } finally {
    endRead();
  }
}

function beginRead(): void {
  if (!reader!.inTransaction) reader!.run("BEGIN");
  reader!.query("SELECT id FROM position").values();
}

function endRead(): void {
  if (reader?.inTransaction === true) reader.run("COMMIT");
}

function pin(): number {
  beginRead();
  const scan = { ...copied };
  const pages = new Set<number>();
  changedPages(scan, (page) => pages.add(page));
  const firstFrame = scan.salt === copied.salt ? copied.frames : 0;
  const ofWal = extentsOfRange(
    walHeaderBytes + firstFrame * frameBytes,
    (scan.frames - firstFrame) * frameBytes,
  );
  const ofDatabase = extentsOfPages(pages, pageBytes);
  writebacks.wal = new Writeback({ descriptor: wal, path: `${path}-wal` }, ofWal);
  writebacks.database = new Writeback({ descriptor: source, path }, ofDatabase);
  return pacedMsOf(ofWal) + pacedMsOf(ofDatabase);
}

function writeBack(writeback: Writeback): boolean {
  const endMs = performance.now() + writebackJobMs;
  while (!writeback.isDone && performance.now() < endMs) Bun.sleepSync(writeback.writeBatch());
  return writeback.isDone;
}

const scratchPath = (): string => `${path}.scratch`;

/** Opens a temporary file in the database's folder. The file disappears when it is closed. */
function openScratch(): number {
  const name = scratchPath();
  const file = openSync(name, "w+", 0o600);
  unlinkSync(name);
  return file;
}

function hold({ id, after }: CheckpointJob & { kind: "hold" }): HeldFile {
  const facts = { bytes: fstatSync(source).size, ...factsOf() };
  const places = new Int32Array(new SharedArrayBuffer(4 * (1 + facts.bytes / pageBytes)));
  const aside = openScratch();
  const held = { facts, source, aside, places };
  // WAL frames that are already checkpointed cannot change the image, so scanning starts after them. A new salt means
  // that the WAL was restarted, and must be scanned from its first frame.
  const frames = after.salt === saltOfWal() ? after.logPages : 0;
  images.set(id, { ...held, count: 0, salt: after.salt, frames });
  return held;
}

/** Reads the applied index and term, the revision and the members from the database file, without the WAL. */
function factsOf(): Omit<DatabaseFacts, "bytes"> {
  const file = connect(path, "immutable");
  try {
    const row = file.query("SELECT applied_index, applied_term, revision FROM position").values()[0];
    const [appliedIndex, appliedTerm, revision] = (row ?? [0, 0, 1]) as [number, number, number];
    const members = file.query("SELECT member FROM members WHERE removed = 0").values() as [Uint8Array][];
    return { appliedIndex, appliedTerm, revision, members: members.map(([member]) => member) };
  } finally {
    file.close(true);
  }
}

function release(id: number): void {
  const image = images.get(id);
  if (image === undefined) return;
  images.delete(id);
  closeSync(image.aside);
}

function beginErasure(): void {
  erasure = { nextPage: 1, changed: new Set(), salt: "", frames: 0 };
}

/**
 * Records the erased pages that have changed since. They must be erased again, because SQLite writes whole pages,
 * including stale bytes in their unused space.
 */
function noteChangedPages(scan: Erasure): void {
  changedPages(scan, (page) => {
    if (page < scan.nextPage) scan.changed.add(page);
  });
}

/** Only unused bytes change, so readers are not disturbed, and a crash does no harm. */
function erase(state: Erasure, pagesMax: number): ErasureProgress {
  const bytes = fstatSync(source).size;
  const totalPages = bytes / pageBytes;
  const numbers: number[] = [];
  // Changed pages come last, because many of them change again and again.
  while (numbers.length < pagesMax && state.nextPage <= totalPages) numbers.push(state.nextPage++);
  for (const page of state.changed) {
    if (numbers.length === pagesMax) break;
    state.changed.delete(page);
    numbers.push(page);
  }
  const read = (offset: number, target: Uint8Array) =>
    void readSync(source, target, 0, target.length, offset);
  const written = new Set<number>();
  const write = (offset: number, part: Uint8Array) => {
    writeAll(source, part, offset);
    written.add(1 + Math.floor(offset / pageBytes));
  };
  for (const page of eraseUnused({ bytes, read, write }, numbers)) state.changed.add(page);
  writebacks.database = new Writeback({ descriptor: source, path }, extentsOfPages(written, pageBytes));
  return { leftPages: Math.max(0, totalPages + 1 - state.nextPage) + state.changed.size, totalPages };
}

function writeAll(file: number, bytes: Uint8Array, offset: number): void {
  for (let written = 0; written < bytes.length;) {
    written += writeSync(file, bytes, written, bytes.length - written, offset + written);
  }
}

/** The WAL's salt, which changes each time SQLite restarts the WAL. Empty if there is no WAL header yet. */
function saltOfWal(): string {
  const header = Buffer.alloc(walHeaderBytes);
  return readSync(wal, header, 0, walHeaderBytes, 0) < walHeaderBytes ? "" : header.toString("hex", 16, 24);
}

/**
 * Saves the image's pages to the scratch file before the next checkpoint overwrites or truncates them. If they do not
 * fit on disk, the image is invalidated. The checkpoint cannot wait for space: SQLite's WAL would grow without limit.
 */
function saveOldPages(image: Image, oldPageBytesMax: number): void {
  const { places, facts, source, aside } = image;
  if (places[0] !== 0) return;
  const pages = facts.bytes / pageBytes;
  const countMax = image.count + Math.floor(oldPageBytesMax / pageBytes);
  const page = Buffer.alloc(pageBytes);
  const keep = (number: number): void => {
    if (number > pages || places[number] !== 0) return;
    if (image.count >= countMax)
      throw new Error("not enough disk space to preserve more database pages for a snapshot");
    readSync(source, page, 0, pageBytes, (number - 1) * pageBytes);
    writeAll(aside, page, image.count * pageBytes);
    Atomics.store(places, number, ++image.count);
  };
  try {
    const left = changedPages(image, keep);
    for (let number = left + 1; number <= pages; number++) keep(number);
  } catch {
    Atomics.store(places, 0, 1);
  }
}

/**
 * Scans the new frames of SQLite's WAL (https://www.sqlite.org/fileformat2.html#walformat), and calls `changed` with
 * the page number of each. This may report more pages than the next checkpoint will overwrite, which does no harm.
 *
 * Returns the smallest database size, in pages, of any scanned commit. A checkpoint may truncate the file to that size.
 */
function changedPages(scan: WalScan, changed: (page: number) => void): number {
  const header = Buffer.alloc(frameHeaderBytes);
  const salt = saltOfWal();
  if (salt !== scan.salt) [scan.salt, scan.frames] = [salt, 0];
  let fewest = Number.POSITIVE_INFINITY;
  for (let frame = scan.frames; ; frame++) {
    const at = walHeaderBytes + frame * frameBytes;
    const read = readSync(wal, header, 0, frameHeaderBytes, at);
    // A short read or a different salt marks the end of the WAL. Frames with an old salt predate the last WAL restart.
    if (read < frameHeaderBytes || header.toString("hex", 8, 16) !== salt) return fewest;
    changed(header.readUInt32BE(0));
    const pages = header.readUInt32BE(4);
    if (pages === 0) continue;
    // This frame commits a transaction, so the next scan can start after it. Uncommitted frames must be scanned again,
    // because SQLite may roll them back and overwrite them.
    scan.frames = frame + 1;
    fewest = Math.min(fewest, pages);
  }
}

function close(): void {
  for (const id of images.keys()) release(id);
  reader?.close(true);
  if (wal >= 0) closeSync(wal);
  database?.close(true);
}

function perform(job: CheckpointJob): unknown {
  switch (job.kind) {
    case "open":
      path = job.path;
      return open();
    case "checkpoint":
      return checkpoint(job);
    case "pin":
      return pin();
    case "unpin":
      return endRead();
    case "write-back":
      return writeBack(writebacks[job.file]!);
    case "hold":
      return hold(job);
    case "release":
      return release(job.id);
    case "begin-erasure":
      return beginErasure();
    case "erase":
      return erase(erasure!, job.pagesMax);
    case "sync":
      return fdatasyncSync(source);
    case "end-erasure":
      erasure = undefined;
      return;
    case "close":
      return close();
  }
}

answerJobs(perform);
