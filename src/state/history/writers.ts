/**
 * Records which client wrote each revision; etcd does not. Revisions are grouped into blocks of 512. Each block is one
 * row of the `settings` table, with a list of writers and a run-length encoding of who wrote what. The newest block is
 * updated in memory and saved at each SQLite commit. A revision's writer is kept at least until compaction has removed
 * every key version of that revision.
 */
import { Type } from "@sinclair/typebox";
import { leaseExpiryWriterLevel, storedComparisonLevel } from "../../base/feature-level";
import type { Revision } from "../../base/ids";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { jsonCodec, type JsonOf, numberCodec } from "../database/codecs";
import { declareBulk, declareValue, historyFates, keyOf, owns } from "../database/kinds";
import type { SettingsTable, StoredBulk, StoredValue } from "../database/settings-table";
import type { MvccStore } from "../mvcc/store";

export interface Writer {
  /** Empty while authentication is off. */
  readonly user: string;
  /** Who acted as the user, if an identity provider authenticated the client. */
  readonly subject?: string;
  /** The client's IP address, or "unix". Empty for writes of the cluster itself. */
  readonly address: string;
  readonly by: JsonOf<typeof CauseShape>;
}

export const blockRevisions = 512;
/** Longer user names are cut, which limits the size of a block. */
const userCharactersMax = 128;
/**
 * `thin` skips a block while its revisions still have at least this many key versions in the store. Pruning such a
 * block would save little space.
 */
const thinnedRowsMax = 1_024;

const CauseShape = Type.Union([
  Type.Literal("client"),
  Type.Literal("admin-token"),
  Type.Literal("lease-expiry"),
  Type.Literal("rollback"),
]);
/** User, address and cause. From feature level 6 on, a subject may follow. */
const WriterShape = Type.Union([
  Type.Tuple([Type.String(), Type.String(), CauseShape]),
  Type.Tuple([Type.String(), Type.String(), CauseShape, Type.String()]),
]);
type StoredWriter = JsonOf<typeof WriterShape>;
/**
 * Writers and runs. The runs are a flat list of pairs: a 1-based index into the writers (0 if unknown), then a count of
 * revisions. For example, [2, 5] means that the second writer wrote five consecutive revisions.
 */
const BlockShape = Type.Tuple([Type.Array(WriterShape), Type.Array(Type.Integer({ minimum: 0 }))]);
type StoredBlock = JsonOf<typeof BlockShape>;

/** The key is the number of the block. */
export const writerBlockKind = declareBulk({
  prefix: "~writers:",
  encryption: "value-only",
  key: { ...numberCodec, encode: (block: number) => String(block).padStart(10, "0") },
  codec: jsonCodec(BlockShape),
  scope: "replicated",
  ...historyFates,
});

/**
 * The first revision that was written at feature level 7. Members compare writers, times and idempotent results only
 * from there on, because older releases may have stored others. For example, 0.1.0 recorded no writers at all.
 */
export const comparedFromKind = declareValue({
  name: "compared-from",
  codec: numberCodec,
  scope: "replicated",
  restore: "drop",
  rebase: "drop",
  export: "drop",
});

class Block {
  readonly writers: StoredWriter[];
  /** For each revision of the block, its writer's index in `writers` plus 1; 0 if unknown. */
  readonly slots = new Uint16Array(blockRevisions);

  constructor(
    readonly number: number,
    [writers, runs]: StoredBlock = [[], []],
  ) {
    this.writers = [...writers];
    for (let run = 0, at = 0; run < runs.length; run += 2)
      this.slots.fill(runs[run]!, at, (at += runs[run + 1]!));
  }

  writerOf(revision: Revision): Writer | undefined {
    const writer = this.writers[this.slots[revision % blockRevisions]! - 1];
    if (writer === undefined) return undefined;
    const [user, address, by, subject] = writer;
    return { user, address, by, ...(subject !== undefined && { subject }) };
  }

  /** Omits the writers that no revision refers to any more. */
  encode(): StoredBlock {
    const { slots } = this;
    const writers: StoredWriter[] = [];
    const runs: number[] = [];
    const renumbered = [0];
    for (let at = 0; at < blockRevisions;) {
      const first = at;
      const writer = slots[at]!;
      while (at < blockRevisions && slots[at] === writer) at++;
      runs.push((renumbered[writer] ??= writers.push(this.writers[writer - 1]!)), at - first);
    }
    return [writers, runs];
  }
}

export class Writers {
  readonly #rows: StoredBulk<number, StoredBlock>;
  readonly comparedFrom: StoredValue<Revision>;
  /** Saves a lookup of `comparedFrom` for each write. */
  #isCompared = false;
  readonly #store: MvccStore;
  /** The block of the newest write. */
  #open: Block | undefined;
  #unsaved = false;
  /** Maps a client address to the writers with that address, as 1-based indexes into `#open.writers`. */
  readonly #numbers = new Map<number | string, number[]>();
  /** The numbers of the blocks that `thin` must check. Compaction has removed key versions in their revision ranges. */
  readonly #stale = new Set<number>();

  constructor(settings: SettingsTable, store: MvccStore) {
    this.#rows = settings.bulk(writerBlockKind);
    this.comparedFrom = settings.value(comparedFromKind);
    this.#store = store;
  }

  /** Called at startup with the name of each bulk setting. Finds the blocks that may need pruning. */
  found(name: string): void {
    if (!owns(writerBlockKind, name)) return;
    // The member may have stopped after a compaction but before it pruned this block. So check the block again.
    const number = keyOf(writerBlockKind, name);
    if (number <= blockOf(this.#store.compactedRevision)) this.#stale.add(number);
  }

  /** Call this when a command has written a revision. */
  written(revision: Revision, command: Command): void {
    if (!this.#isCompared && command.version >= storedComparisonLevel) {
      if (!this.comparedFrom.exists()) this.comparedFrom.set(revision);
      this.#isCompared = true;
    }
    const address = command.clientIpv4 || command.clientAddress;
    const by = causeOf(command);
    if (address === "" && by === "client") return;
    let block = this.#open;
    if (block?.number !== blockOf(revision)) {
      this.save();
      this.#open = block = this.#read(blockOf(revision));
      this.#numbers.clear();
    }
    block.slots[revision % blockRevisions] = this.#numberOf(block, command, address, by);
    this.#unsaved = true;
  }

  #numberOf(
    { writers }: Block,
    { user: fullUser, subject }: Command,
    address: number | string,
    by: Writer["by"],
  ): number {
    const user = fullUser.length > userCharactersMax ? `${fullUser.slice(0, userCharactersMax)}…` : fullUser;
    let numbers = this.#numbers.get(address);
    if (numbers === undefined) this.#numbers.set(address, (numbers = []));
    for (const number of numbers) {
      const writer = writers[number - 1]!;
      if (writer[0] === user && writer[2] === by && writer[3] === subject) return number;
    }
    const host = typeof address === "string" ? address : dotted(address);
    numbers.push(writers.push(subject === undefined ? [user, host, by] : [user, host, by, subject]));
    return writers.length;
  }

  /** Writes the newest block to the database if it has changed. Call this before each commit. */
  save(): void {
    if (!this.#unsaved) return;
    this.#unsaved = false;
    this.#rows.set(this.#open!.number, this.#open!.encode());
  }

  /** The writer of a revision, or undefined if unknown. */
  of(revision: Revision): Writer | undefined {
    return this.#read(blockOf(revision)).writerOf(revision);
  }

  /** Like {@link of}, for many revisions. Consecutive revisions share one read. */
  reader(): (revision: Revision) => Writer | undefined {
    let block: Block | undefined;
    return (revision) => {
      if (block?.number !== blockOf(revision)) block = this.#read(blockOf(revision));
      return block.writerOf(revision);
    };
  }

  /** Returns a function that hashes the writer of a revision that exists now. Consecutive revisions share one read. */
  hasher(): (revision: Revision) => number | undefined {
    let block: Block | undefined;
    let hashes: number[] = [];
    return (revision) => {
      if (block?.number !== blockOf(revision)) [block, hashes] = [this.#read(blockOf(revision)), []];
      const slot = block.slots[revision % blockRevisions]!;
      if (slot === 0) return undefined;
      return (hashes[slot] ??= Bun.hash.crc32(JSON.stringify(block.writers[slot - 1] ?? [])));
    };
  }

  /** Call this when physical compaction has removed a key version written at `revision`. */
  removed(revision: Revision): void {
    this.#stale.add(blockOf(revision));
  }

  /**
   * Prunes the writers of revisions that compaction has fully removed. Checks at most `blocksMax` blocks per call, and
   * returns true when no block is left to check.
   */
  thin(blocksMax: number): boolean {
    let left = blocksMax;
    for (const number of this.#stale) {
      if (left-- === 0) return false;
      this.#stale.delete(number);
      this.#thin(this.#read(number));
    }
    return true;
  }

  #thin(block: Block): void {
    if (block.writers.length === 0) return;
    // If a block has only one writer, pruning some of its revisions just makes the run-length encoding longer. So such
    // a block is kept whole until compaction has removed all of its revisions.
    const rowsMax = block.writers.length === 1 ? 1 : thinnedRowsMax;
    const first = block.number * blockRevisions;
    const stored = this.#store.rows.revisionsIn(first, first + blockRevisions, rowsMax);
    if (stored.length === rowsMax) return;
    const before = block.slots.slice();
    block.slots.fill(0);
    for (const revision of stored) block.slots[revision - first] = before[revision - first]!;
    if (before.every((writer, at) => writer === block.slots[at])) return;
    if (block === this.#open) this.#unsaved = false;
    if (stored.length === 0) this.#rows.remove(block.number);
    else this.#rows.set(block.number, block.encode());
  }

  #read(number: number): Block {
    return this.#open?.number === number ? this.#open : new Block(number, this.#rows.get(number));
  }
}

/** Looks up writers in a database that does not change. Consecutive revisions share one read. */
export function writerReader(settings: SettingsTable): (revision: Revision) => Writer | undefined {
  const rows = settings.bulk(writerBlockKind);
  let block: Block | undefined;
  return (revision) => {
    const number = blockOf(revision);
    if (block?.number !== number) block = new Block(number, rows.get(number));
    return block.writerOf(revision);
  };
}

function blockOf(revision: Revision): number {
  return Math.floor(revision / blockRevisions);
}

function causeOf({ operation, byAdminToken, version }: Command): Writer["by"] {
  if (byAdminToken) return "admin-token";
  if (operation.case === "endRollback" && operation.value.byMember) return "rollback";
  const expired = operation.case === "leaseRevoke" && operation.value.expiredInTerm !== 0n;
  // Older releases record a lease expiry as "client". Do the same for commands below feature level `leaseExpiryWriterLevel`, so
  // that all members store identical data.
  return expired && version >= leaseExpiryWriterLevel ? "lease-expiry" : "client";
}

function dotted(ipv4: number): string {
  return `${ipv4 >>> 24}.${(ipv4 >>> 16) & 255}.${(ipv4 >>> 8) & 255}.${ipv4 & 255}`;
}
