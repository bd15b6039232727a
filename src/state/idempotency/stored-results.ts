/**
 * The results of writes with an idempotency key. A repeated request gets the stored result and is not applied again.
 * Results are kept for 15 minutes of log time. They are not evicted to make room: when there are too many, writes with
 * a new idempotency key are refused.
 */
import type { Statement } from "bun:sqlite";
import { toBinaryString } from "../../base/bytes";
import type { RefusalName } from "../../base/errors";
import { quotasLevel, userIdempotencyLevel } from "../../base/feature-level";
import type { Idempotency } from "../../base/domain/idempotency";
import { idempotencyRetentionMs as keptMs, storedResultsBytesMax } from "../../base/limits";
import type { QuotaBreach } from "../../base/domain/quota";
import { SharedPool } from "../../base/domain/shared-pool";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { DamagedStateError } from "../database/damage";
import type { Journal } from "../database/position";
import { decodeResult, encodeResult, keptBytesOf } from "./result-codec";
import type { ApplyResult } from "../results";
import type { RowSum } from "../../base/row-sum";
import {
  decodeResultRow,
  encodeResultRow,
  keyIdOfResult,
  plainResultRow,
  type ResultRow,
} from "./result-rows";

const retryAfterMs = 60_000;
/**
 * When either pool is full, writes with a new idempotency key are refused. From feature level 5 on, a user who is below
 * their share can still use the pool's reserve.
 */
const countPool = new SharedPool("idempotentResults", 100_000, retryAfterMs);
const bytesPool = new SharedPool("idempotentBytes", storedResultsBytesMax, retryAfterMs);
/** Applying one log entry removes at most this many expired results. */
const expireMax = 64;
const loadPageRows = 1_000;

interface Kept {
  readonly key: Uint8Array;
  readonly timeMs: number;
  readonly requestHash: Uint8Array;
  readonly bytes: number;
  /** The primary key of the row, and the id of the data key that encrypts it. */
  rowKey: Uint8Array;
  keyId: number;
}

export class StoredResults {
  /** The results by idempotency key, oldest first. */
  readonly #kept = new Map<string, Kept>();
  #bytes = 0;
  /** Clients without a name count as one user. */
  readonly #byUser = new Map<string, { count: number; bytes: number }>();
  #lastMs = 0;
  /** True when the newest result was removed, so that `settleTime` must recompute `#lastMs`. */
  #lastIsGone = false;
  readonly #save: Statement;
  readonly #read: Statement;
  readonly #remove: Statement;

  constructor(private readonly journal: Journal) {
    const { database } = journal;
    this.#save = database.prepare("INSERT INTO kept_results VALUES (?1, ?2, ?3, ?4, ?5)");
    this.#read = database.prepare("SELECT * FROM kept_results WHERE key = ?1");
    this.#remove = database.prepare("DELETE FROM kept_results WHERE key = ?1 RETURNING checksum");
  }

  /** Loads and verifies the stored results, and adds their checksums to `sum`. Yields every `loadPageRows` rows. */
  *load(sum: RowSum): Generator<void, void> {
    const page = this.journal.database.prepare(
      `SELECT rowid, * FROM kept_results WHERE rowid > ?1 ORDER BY rowid LIMIT ${loadPageRows}`,
    );
    const found: Kept[] = [];
    for (let last = 0; ;) {
      const rows = page.values(last) as [rowid: number, ...ResultRow][];
      for (const [rowid, ...stored] of rows) {
        found.push(keptOf(decodeResultRow(stored, this.journal.sealer), stored));
        sum.add(stored[4]);
        last = rowid;
      }
      if (rows.length < loadPageRows) break;
      yield;
    }
    // Sort by time. `rowid` does not give the insertion order, because SQLite reuses the ids of deleted rows.
    found.sort((a, b) => a.timeMs - b.timeMs);
    for (const kept of found) this.#hold(kept);
  }

  #hold(kept: Kept): void {
    this.#kept.set(toBinaryString(kept.key), kept);
    this.#account(kept, 1);
    this.#lastMs = kept.timeMs;
  }

  #account({ key, bytes }: Kept, sign: 1 | -1): void {
    const user = userOf(key);
    const own = this.#byUser.get(user) ?? { count: 0, bytes: 0 };
    own.count += sign;
    own.bytes += sign * bytes;
    this.#bytes += sign * bytes;
    if (own.count === 0) this.#byUser.delete(user);
    else this.#byUser.set(user, own);
  }

  /** Whether a request with this key and hash would get a stored result at the log time `nowMs`. */
  has(user: string, { key: idempotencyKey, requestHash }: Idempotency, nowMs: number): boolean {
    const kept = this.#kept.get(
      toBinaryString(user === "" ? idempotencyKey : userKeyOf({ idempotencyKey, user })),
    );
    return (
      kept !== undefined && kept.timeMs + keptMs > nowMs && Buffer.from(kept.requestHash).equals(requestHash)
    );
  }

  /** Number of results kept. */
  get count(): number {
    return this.#kept.size;
  }

  /** The time of the newest result. */
  get lastMs(): number {
    return this.#lastMs;
  }

  /**
   * Called when log time is set back to `timeMs`. Removes the results with a later timestamp, which would otherwise
   * expire too late.
   */
  forgetAfter(timeMs: number): void {
    const later = [...this.#kept.values()].filter((kept) => kept.timeMs > timeMs);
    for (const kept of later) this.#forget(kept);
    this.settleTime();
  }

  /**
   * Recomputes `#lastMs` if the newest result was removed. Call this before applying each entry. Otherwise this member
   * would disagree with a restarted one, which computes `#lastMs` from the results that are still stored.
   */
  settleTime(): void {
    if (!this.#lastIsGone) return;
    this.#lastIsGone = false;
    this.#lastMs = 0;
    for (const { timeMs } of this.#kept.values()) this.#lastMs = timeMs;
  }

  /**
   * Returns the log time at which a command is applied. This is the command's proposal time, unless log time is already
   * later. `markedMs` is the newest time in `TimeMarks`.
   */
  timeAt(command: Command, markedMs: number): number {
    return Math.max(Number(command.proposedAtMs), markedMs, this.#lastMs);
  }

  /**
   * Looks up a command's idempotency key. Returns the stored result if the command is a repeat. Returns a refusal if a
   * different request used the key, or if too many results are kept. Otherwise returns undefined: apply the command
   * then, and pass its result to {@link keep}.
   */
  find(command: Command, nowMs: number): ApplyResult | RefusalName | QuotaBreach | undefined {
    this.#expire(nowMs);
    const kept = this.#kept.get(toBinaryString(storedKeyOf(command)));
    if (kept !== undefined && kept.timeMs + keptMs > nowMs) {
      if (!Buffer.from(kept.requestHash).equals(command.requestHash)) return "idempotencyKeyReused";
      return this.#resultOf(kept);
    }
    const earlier = this.#fromOtherLevel(command, nowMs);
    if (earlier !== undefined) return this.#resultOf(earlier);
    // An expired result that was not removed yet is replaced by the new one with the same key.
    if (kept !== undefined) this.#forget(kept);
    return this.#refusalOfNew(command);
  }

  #refusalOfNew({ user, version }: Command): RefusalName | QuotaBreach | undefined {
    if (this.#kept.size < countPool.capacity && this.#bytes < bytesPool.capacity) return undefined;
    if (version < quotasLevel) return "tooManyIdempotencyKeys";
    const own = this.#byUser.get(user);
    for (const [pool, usage] of [
      [countPool, { total: this.#kept.size, own: own?.count ?? 0 }],
      [bytesPool, { total: this.#bytes, own: own?.bytes ?? 0 }],
    ] as const) {
      if (!pool.admits(usage)) return pool.breachOf(user, usage) ?? "tooManyIdempotencyKeys";
    }
    return undefined;
  }

  /**
   * A request and its retry may lie on different sides of the raise to feature level 5, in either order, and then have
   * different stored keys. A result under the shared key may belong to another user, so it only counts for the same
   * request. This also covers a retry across `auth enable`.
   */
  #fromOtherLevel(command: Command, nowMs: number): Kept | undefined {
    if (command.user === "") return undefined;
    const otherKey = command.version >= userIdempotencyLevel ? command.idempotencyKey : userKeyOf(command);
    const kept = this.#kept.get(toBinaryString(otherKey));
    const isLive = kept !== undefined && kept.timeMs + keptMs > nowMs;
    return isLive && Buffer.from(kept.requestHash).equals(command.requestHash) ? kept : undefined;
  }

  /** Returns the size of the stored result. */
  keep(command: Command, nowMs: number, result: ApplyResult): number {
    const message = encodeResult(result);
    if (message === undefined) return 0;
    const row = plainResultRow(storedKeyOf(command), nowMs, command.requestHash, message);
    this.#hold(keptOf(row, this.insert(row)));
    return message.length;
  }

  /**
   * Stores `row`, encrypting it if a data key is active, and returns the stored row. The in-memory map is not updated,
   * but {@link load} will find the row.
   */
  insert(row: ResultRow): ResultRow {
    const journal = this.journal;
    const stored = encodeResultRow(row, journal.sealer);
    journal.write(stored[3].length + stored[0].length + 64);
    journal.position.rows.add(stored[4]);
    journal.scan?.changing("kept_results", "key = ?", stored[0]);
    this.#save.run(...stored);
    journal.kept?.wrote(() => this.#save.run(...stored));
    return stored;
  }

  /** Re-encrypts or decrypts all rows so that they match new rows. Yields the size of each rewritten row. */
  *convert(): Generator<number, void> {
    for (const kept of this.#kept.values()) {
      if (kept.keyId === this.journal.sealer.writeId()) continue;
      const row = this.#rowOf(kept);
      this.#removeRow(kept.rowKey);
      const stored = this.insert(row);
      [kept.rowKey, kept.keyId] = [stored[0], keyIdOfResult(stored)];
      yield kept.bytes;
    }
  }

  #expire(nowMs: number): void {
    let left = expireMax;
    for (const kept of this.#kept.values()) {
      if (kept.timeMs + keptMs > nowMs || left-- === 0) return;
      this.#forget(kept);
    }
  }

  #removeRow(rowKey: Uint8Array): void {
    this.journal.write(64);
    this.journal.scan?.changing("kept_results", "key = ?", rowKey);
    const row = this.#remove.values(rowKey)[0] as [number] | undefined;
    if (row === undefined) throw new DamagedStateError("a stored idempotent result is missing");
    this.journal.kept?.wrote(() => this.#remove.values(rowKey));
    this.journal.position.rows.subtract(row[0]);
  }

  #forget(kept: Kept): void {
    this.#removeRow(kept.rowKey);
    this.#kept.delete(toBinaryString(kept.key));
    this.#account(kept, -1);
    this.#lastIsGone ||= kept.timeMs === this.#lastMs;
  }

  #resultOf(kept: Kept): ApplyResult {
    return decodeResult(this.#rowOf(kept)[3]);
  }

  #rowOf({ rowKey }: Kept): ResultRow {
    this.journal.readOthers();
    const row = this.#read.values(rowKey)[0] as ResultRow | undefined;
    if (row === undefined) throw new DamagedStateError("a stored idempotent result is missing");
    return decodeResultRow(row, this.journal.sealer);
  }
}

function keptOf([key, timeMs, requestHash, result]: ResultRow, stored: ResultRow): Kept {
  return {
    key,
    timeMs,
    requestHash,
    bytes: keptBytesOf(result),
    rowKey: stored[0],
    keyId: keyIdOfResult(stored),
  };
}

/** From feature level 5 on, each user has separate idempotency keys. Clients without a name share theirs. */
function storedKeyOf(command: Command): Uint8Array {
  return command.version >= userIdempotencyLevel && command.user !== ""
    ? userKeyOf(command)
    : command.idempotencyKey;
}

/** Idempotency keys are printable ASCII, so the zero byte keeps the result distinct from every other key. */
function userKeyOf({ idempotencyKey, user }: Pick<Command, "idempotencyKey" | "user">): Uint8Array {
  return Buffer.concat([idempotencyKey, Buffer.from(`\0${user}`)]);
}

function userOf(storedKey: Uint8Array): string {
  const separator = storedKey.indexOf(0);
  return separator === -1 ? "" : Buffer.from(storedKey.subarray(separator + 1)).toString();
}
