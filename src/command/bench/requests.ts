/** Requests that are encoded once. For each call, only the digits of the key are overwritten. */
import { create, toBinary } from "@bufbuild/protobuf";

import {
  PutRequestSchema,
  RangeRequestSchema,
  RequestOpSchema,
  TxnRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { SeededRng } from "../../base/rng";
import type { BenchOptions } from "./options";

/** The full names of the gRPC methods that are used. */
export const methodPaths = {
  range: "/etcdserverpb.KV/Range",
  put: "/etcdserverpb.KV/Put",
  txn: "/etcdserverpb.KV/Txn",
  watch: "/etcdserverpb.Watch/Watch",
  leaseKeepAlive: "/etcdserverpb.Lease/LeaseKeepAlive",
} as const;

/** Builds a key from `keyPrefix` and `index`. The index is padded with zeros, so that the key is `keyBytes` long. */
export function benchKey(options: Pick<BenchOptions, "keyPrefix" | "keyBytes">, index: number): Buffer {
  const digits = String(index).padStart(options.keyBytes - Buffer.byteLength(options.keyPrefix), "0");
  return Buffer.from(options.keyPrefix + digits);
}

/** A random value, so that it cannot be compressed much. */
export function benchValue(bytes: number, seed: number): Buffer {
  const rng = new SeededRng(seed);
  const value = Buffer.allocUnsafe(bytes);
  for (let i = 0; i < bytes; i++) value[i] = 33 + rng.below(94);
  return value;
}

/**
 * A pre-encoded request with one key, or with the start and end keys of a range. Each key ends in a number, which
 * {@link RequestTemplate.at} overwrites in place.
 */
export class RequestTemplate {
  readonly #bytes: Buffer;
  /**
   * One item per key in the request. `at` is the offset after the key's last digit. `add` is added to the index passed
   * to {@link RequestTemplate.at}, and the sum is written into the key.
   */
  readonly #keyEnds: readonly { readonly at: number; readonly add: number }[];

  constructor(
    readonly path: string,
    bytes: Uint8Array,
    keys: readonly { readonly placeholder: Buffer; readonly add: number }[],
    private readonly digits: number,
  ) {
    this.#bytes = Buffer.from(bytes);
    this.#keyEnds = keys.map(({ placeholder, add }) => {
      const at = this.#bytes.indexOf(placeholder);
      return { at: at + placeholder.length, add };
    });
  }

  /** The request for the key with this index. The bytes are only valid until the next call. */
  at(index: number): Uint8Array {
    for (const { at, add } of this.#keyEnds) {
      let number = index + add;
      for (let i = 1; i <= this.digits; i++) {
        this.#bytes[at - i] = 48 + (number % 10);
        number = Math.floor(number / 10);
      }
    }
    return this.#bytes;
  }
}

/** The request for a workload of unary calls. */
export function requestTemplate(kind: "put" | "range" | "txn-put", options: BenchOptions): RequestTemplate {
  const digits = String(options.keySpace).length;
  const key = benchKey(options, 0);
  const value = () => benchValue(options.valueBytes, options.seed);
  switch (kind) {
    case "put": {
      const bytes = toBinary(PutRequestSchema, create(PutRequestSchema, { key, value: value() }));
      return new RequestTemplate(methodPaths.put, bytes, [{ placeholder: key, add: 0 }], digits);
    }
    case "txn-put": {
      const put = create(RequestOpSchema, {
        request: { case: "requestPut", value: { key, value: value() } },
      });
      const bytes = toBinary(TxnRequestSchema, create(TxnRequestSchema, { success: [put] }));
      return new RequestTemplate(methodPaths.txn, bytes, [{ placeholder: key, add: 0 }], digits);
    }
    case "range": {
      const end = benchKey(options, options.rangeKeys);
      const single = options.rangeKeys === 1;
      const request = create(RangeRequestSchema, {
        key,
        serializable: options.serializable,
        ...(!single && { rangeEnd: end }),
      });
      const keys = [{ placeholder: key, add: 0 }];
      if (!single) keys.push({ placeholder: end, add: options.rangeKeys });
      return new RequestTemplate(methodPaths.range, toBinary(RangeRequestSchema, request), keys, digits);
    }
  }
}

/** Returns a function that chooses the index of the next key. */
export function keyChooser(options: BenchOptions, keys: number): () => number {
  if (keys === 1) return () => 0;
  if (options.order === "random") {
    const rng = new SeededRng(options.seed);
    return () => rng.below(keys);
  }
  let next = 0;
  return () => next++ % keys;
}
