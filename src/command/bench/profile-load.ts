/**
 * Makes the requests of a `bench --profile` run. Like a Kubernetes API server, it caches each object's mod revision.
 */
import { create, fromBinary } from "@bufbuild/protobuf";
import { decodeUsual } from "../../proto/codec/decode";
import { Encoder } from "../../proto/codec/encode";
import {
  Compare_CompareTarget,
  CompareSchema,
  KV,
  PutRequestSchema,
  RangeRequestSchema,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { SeededRng } from "../../base/rng";
import { callOnce } from "./client";
import type { Connection } from "../../client/grpc-connection";
import type { BenchOptions } from "./options";
import type { Profile, Share } from "./profiles";
import { benchValue, methodPaths } from "./requests";
import type { NextRequest } from "./unary-load";
import type { WatchedRange } from "./watch-load";

const digits = 16;
const listKeys = 100n;
const cachePageKeys = 10_000n;

export class ProfileLoad {
  readonly #profile: Profile;
  readonly #options: BenchOptions;
  readonly #rng: SeededRng;
  readonly #encoder = new Encoder();
  readonly #modRevisions: BigInt64Array;
  /** The request generators. A generator with weight N appears N times, so that a random pick follows the weights. */
  readonly #weighted: (() => NextRequest)[];

  constructor(profile: Profile, options: BenchOptions) {
    this.#profile = profile;
    this.#options = options;
    this.#rng = new SeededRng(options.seed);
    this.#modRevisions = new BigInt64Array(options.keySpace);
    this.#weighted = profile.shares.flatMap((share) => {
      const next = this.#requestsOf(share);
      return Array.from({ length: share.weight }, () => next);
    });
  }

  readonly next = (): NextRequest => this.#weighted[this.#rng.below(this.#weighted.length)]!();

  /**
   * Caches the mod revisions of objects that an earlier run has left. Otherwise the compare in each object's first
   * update would fail.
   */
  async fillCache(connection: Connection): Promise<void> {
    const { resource } = this.#profile.shares.find(({ kind }) => kind === "update")!;
    const rangeEnd = this.#key(resource, this.#options.keySpace);
    for (let key = this.#key(resource, 0); ;) {
      const request = { key, rangeEnd, keysOnly: true, limit: cachePageKeys };
      const page = await callOnce(connection, KV.method.range, request);
      for (const kv of page.kvs)
        this.#modRevisions[Number(Buffer.from(kv.key.subarray(-digits)).toString())] = kv.modRevision;
      if (!page.more) return;
      key = Buffer.concat([page.kvs.at(-1)!.key, Uint8Array.of(0)]);
    }
  }

  /** The key range of each watcher. The watchers ask for previous values, as a Kubernetes API server does. */
  watchedRanges(): WatchedRange[] {
    const watchers = Math.min(this.#profile.watchers, this.#options.keySpace);
    const objects = Math.floor(this.#options.keySpace / watchers);
    return [...new Set(this.#profile.shares.map(({ resource }) => resource))].flatMap((resource) =>
      Array.from({ length: watchers }, (_, at) => ({
        key: this.#key(resource, at * objects),
        rangeEnd: this.#key(resource, at + 1 < watchers ? (at + 1) * objects : Number.MAX_SAFE_INTEGER),
        prevKv: true,
      })),
    );
  }

  #key(resource: string, index: number): Buffer {
    return Buffer.from(`${this.#options.keyPrefix}${resource}/${String(index).padStart(digits, "0")}`);
  }

  #requestsOf(share: Share): () => NextRequest {
    const { kind, resource, valueBytes } = share;
    if (kind === "update" || kind === "create") return this.#guardedWrites(share);
    const { keySpace, seed } = this.#options;
    const anyKey = () => this.#key(resource, this.#rng.below(keySpace));
    if (kind === "put") {
      const put = create(PutRequestSchema, { value: benchValue(valueBytes, seed) });
      return () => ({
        kind,
        path: methodPaths.put,
        bytes: this.#encoder.encode(PutRequestSchema, { ...put, key: anyKey() }),
      });
    }
    const range = create(
      RangeRequestSchema,
      kind === "list" ? { rangeEnd: this.#key(resource, keySpace), limit: listKeys } : {},
    );
    return () => ({
      kind,
      path: methodPaths.range,
      bytes: this.#encoder.encode(RangeRequestSchema, { ...range, key: anyKey() }),
      wrote: () => false,
    });
  }

  #guardedWrites({ kind, resource, valueBytes }: Share): () => NextRequest {
    const compare = create(CompareSchema, { target: Compare_CompareTarget.MOD });
    const put = create(PutRequestSchema, { value: benchValue(valueBytes, this.#options.seed) });
    const get = create(RangeRequestSchema);
    const txn = create(TxnRequestSchema, {
      compare: [compare],
      success: [{ request: { case: "requestPut", value: put } }],
      failure: [{ request: { case: "requestRange", value: get } }],
    });
    // Number the new objects starting at the current timestamp, so that no key of an earlier run is reused.
    let count = kind === "create" ? Date.now() * 1_000 : 0;
    return () => {
      const index = kind === "create" ? count++ : count++ % this.#options.keySpace;
      compare.key = put.key = get.key = this.#key(resource, index);
      compare.targetUnion = {
        case: "modRevision",
        value: kind === "create" ? 0n : this.#modRevisions[index]!,
      };
      const wrote = (answer: Uint8Array): boolean => {
        const { succeeded, header, responses } =
          decodeUsual(TxnResponseSchema, answer) ?? fromBinary(TxnResponseSchema, answer);
        const first = responses[0]?.response;
        const revision = first?.case === "responseRange" ? first.value.kvs[0]?.modRevision : header?.revision;
        if (kind === "update") this.#modRevisions[index] = revision ?? 0n;
        return succeeded;
      };
      return { kind, path: methodPaths.txn, bytes: this.#encoder.encode(TxnRequestSchema, txn), wrote };
    };
  }
}
