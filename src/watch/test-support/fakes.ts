/**
 * For tests of the hub: a store in memory, a client that decodes responses, and functions that build
 * requests.
 */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { assert } from "../../base/assert";
import { concatBytes, fromBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import { KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import type { WatchCreateRequest, WatchResponse } from "../../proto/gen/etcd/rpc_pb";
import {
  ResponseHeaderSchema,
  WatchCreateRequestSchema,
  WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { Change, RevisionChanges } from "../../state/mvcc/changes";
import type { History, SearchResult } from "../../state/mvcc/history";
import type { ChangeQuery } from "../../state/mvcc/version-search";
import type { EncodedMessage } from "../../proto/encoded-message";
import type { WatchSink } from "../stream";

/** The encoded header that test hubs answer with. */
export function testHeader(revision: Revision): Uint8Array {
  return toBinary(
    ResponseHeaderSchema,
    create(ResponseHeaderSchema, {
      clusterId: 0xf00df00df00df00dn,
      memberId: 0x8000000000000001n,
      revision: BigInt(revision),
      raftTerm: 3n,
    }),
  );
}

/** One write of a test transaction: a value, or null to delete. */
export type Write = readonly [key: string, value: string | null];

interface Version {
  readonly revision: Revision;
  readonly record: Uint8Array | undefined;
  readonly createRevision: Revision;
  readonly version: number;
}

/**
 * A multi-version store in memory. `log` keeps every change, for the assertions of tests. The methods of
 * {@link History} respect compaction, as in the real store.
 */
export class ModelStore implements History {
  revision: Revision = 1;
  compactedRevision: Revision = 0;
  /** All changes, including compacted ones. */
  readonly log: RevisionChanges[] = [];
  readonly #versions = new Map<string, Version[]>();
  /** How often the hub read history, and how many of these reads were searches. */
  scans = 0;
  searches = 0;
  /** A search yields this often before it reads. */
  searchPauses = 0;
  /** What {@link searchCostRows} returns. */
  searchCost = 0;

  /** Applies a transaction; undefined when it changed nothing. */
  write(...writes: readonly Write[]): RevisionChanges | undefined {
    const revision = this.revision + 1;
    const changes: Change[] = [];
    for (const [key, value] of writes) {
      const versions = this.#versions.get(key) ?? [];
      this.#versions.set(key, versions);
      const last = versions[versions.length - 1];
      const lives = last?.record !== undefined;
      if (value === null && !lives) continue;
      const createRevision = lives ? last.createRevision : revision;
      const version = lives ? last.version + 1 : 1;
      const message = create(KeyValueSchema, {
        key: fromBinaryString(key),
        modRevision: BigInt(revision),
        ...(value === null
          ? {}
          : {
              value: Buffer.from(value),
              createRevision: BigInt(createRevision),
              version: BigInt(version),
            }),
      });
      const record = toBinary(KeyValueSchema, message);
      versions.push({ revision, record: value === null ? undefined : record, createRevision, version });
      changes.push({
        type: value === null ? "delete" : "put",
        key,
        revision,
        sub: changes.length,
        created: value !== null && !lives,
        record,
      });
    }
    if (changes.length === 0) return undefined;
    this.revision = revision;
    const entry = { revision, changes };
    this.log.push(entry);
    return entry;
  }

  /**
   * Physical compaction is finished up to this revision, so reads below it fail. Reads between this revision and
   * `compactedRevision` succeed, but miss some revisions.
   */
  sweptRevision: Revision = 0;

  /**
   * Compacts. If `sweep` is false, physical compaction stays unfinished, as it does for a while in the real
   * store.
   */
  compact(revision: Revision, sweep = true): void {
    if (sweep) this.sweptRevision = revision;
    assert(revision > this.compactedRevision && revision <= this.revision, "compaction out of range");
    this.compactedRevision = revision;
  }

  changes(from: Revision, to: Revision, revisionsMax: number, bytesMax: number) {
    this.scans++;
    if (from < this.sweptRevision) throw refuse("compacted");
    const revisions: RevisionChanges[] = [];
    let bytes = 0;
    let next = to + 1;
    for (const entry of this.log) {
      if (entry.revision < from || entry.revision > to) continue;
      if (revisions.length >= revisionsMax || bytes > bytesMax) {
        next = entry.revision;
        break;
      }
      for (const change of entry.changes) bytes += change.record.length;
      // Simulates an unfinished physical compaction: below `compactedRevision`, only odd-numbered revisions remain.
      if (entry.revision < this.compactedRevision && entry.revision % 2 === 0) continue;
      revisions.push(entry);
    }
    return { revisions, next };
  }

  *search({
    low,
    high,
    noPut,
    noDelete,
    from,
    to,
    rowsMax,
    bytesMax,
  }: ChangeQuery): Generator<void, SearchResult> {
    for (let pauses = this.searchPauses; pauses > 0; pauses--) yield;
    this.searches++;
    const matches = ({ key, type }: Change) =>
      key >= low && key < high && !(type === "put" ? noPut : noDelete);
    const read = this.changes(from, to, Infinity, Infinity);
    const revisions: RevisionChanges[] = [];
    let [next, rows, bytes] = [read.next, 0, 0];
    for (const { revision, changes: all } of read.revisions) {
      const changes = all.filter(matches);
      if (changes.length === 0) continue;
      if (rows >= rowsMax || bytes >= bytesMax) {
        next = revision;
        break;
      }
      revisions.push({ revision, changes });
      rows += changes.length;
      for (const change of changes) bytes += change.record.length;
    }
    return { revisions, next, savedRows: next - from - revisions.length };
  }

  searchCostRows(): number {
    return this.searchCost;
  }

  /** Returns the key's last version before `revision`, even if that version has been compacted. */
  recordBefore(key: string, revision: Revision): Uint8Array | undefined {
    let found: Uint8Array | undefined;
    for (const version of this.#versions.get(key) ?? []) {
      if (version.revision >= revision) break;
      found = version.record;
    }
    return found;
  }

  before(key: string, revision: Revision): Uint8Array | undefined {
    return revision - 1 < this.compactedRevision ? undefined : this.recordBefore(key, revision);
  }
}

/** A client that takes `capacity` messages and then signals backpressure until {@link makeRoom} is called. */
export class Reader implements WatchSink {
  readonly encoded: EncodedMessage[] = [];
  readonly messages: WatchResponse[] = [];
  hasMemoryFor = (_bytes: number): boolean => true;
  #room: number;

  constructor(
    readonly capacity = Infinity,
    readonly onMessage: (message: WatchResponse) => void = () => {},
  ) {
    this.#room = capacity;
  }

  send(message: EncodedMessage): boolean {
    assert(this.#room > 0, "the hub sent to a sink that had refused");
    this.#room--;
    this.encoded.push(message);
    const decoded = fromBinary(WatchResponseSchema, concatBytes(message.chunks));
    this.messages.push(decoded);
    this.onMessage(decoded);
    return this.#room > 0;
  }

  /** Simulates that the client has read everything, so that it accepts `capacity` more messages. */
  makeRoom(): void {
    this.#room = this.capacity;
  }

  /** Messages received since the last call. */
  take(): WatchResponse[] {
    return this.messages.splice(0);
  }
}

export interface CreateOptions {
  readonly end?: string;
  readonly start?: number;
  readonly watchId?: number;
  readonly progressNotify?: boolean;
  readonly prevKv?: boolean;
  readonly fragment?: boolean;
  readonly filters?: WatchCreateRequest["filters"];
}

export function createRequest(key: string, options: CreateOptions = {}): WatchCreateRequest {
  return create(WatchCreateRequestSchema, {
    key: fromBinaryString(key),
    rangeEnd: fromBinaryString(options.end ?? ""),
    startRevision: BigInt(options.start ?? 0),
    watchId: BigInt(options.watchId ?? 0),
    progressNotify: options.progressNotify ?? false,
    prevKv: options.prevKv ?? false,
    fragment: options.fragment ?? false,
    filters: options.filters ?? [],
  });
}

/** Formats a response as a short string for assertions. Fields that are not set are left out. */
export function brief(message: WatchResponse): string {
  const parts = [`#${message.watchId}`, `rev ${message.header?.revision}`];
  if (message.created) parts.push("created");
  if (message.canceled) parts.push("canceled");
  if (message.compactRevision !== 0n) parts.push(`compacted ${message.compactRevision}`);
  if (message.cancelReason !== "") parts.push(`"${message.cancelReason}"`);
  if (message.fragment) parts.push("fragment");
  for (const event of message.events) {
    const key = Buffer.from(event.kv!.key).toString("latin1");
    const value = event.type === 0 ? `=${Buffer.from(event.kv!.value).toString("latin1")}` : " gone";
    const previous =
      event.prevKv === undefined ? "" : ` was ${Buffer.from(event.prevKv.value).toString("latin1")}`;
    parts.push(`${key}${value}@${event.kv!.modRevision}${previous}`);
  }
  return parts.join(" ");
}
