/**
 * Simulation runs with compressible values. Members change --compression at each start, so they store rows differently,
 * send each other both forms, and crash during conversions. Periods of high load also suspend the log's compression.
 */
import { compressedDataLevel } from "../../src/base/feature-level";
import { SeededRng } from "../../src/base/rng";
import type { Member } from "../../src/member/member";

/** Other values change a run. So seeds that are recorded for other reasons keep theirs. */
export function mixesRowForms(seed: number): boolean {
  return seed > 200 && seed % 5 === 1;
}

export function compressionAt(seed: number, host: number, life: number): boolean {
  return (
    !mixesRowForms(seed) ||
    new SeededRng(seed)
      .fork(26_200 + host)
      .fork(life)
      .below(3) > 0
  );
}

/** Each member is busy in half of all periods of 700 ms, and then skips the log's compression. */
export function busyShareAt(seed: number, host: number, atMs: number): number {
  if (!mixesRowForms(seed)) return 0;
  return new SeededRng(seed)
    .fork(26_300 + host)
    .fork(Math.floor(atMs / 700))
    .below(2);
}

const shared = Array.from({ length: 14 }, (_, at) => Bun.SHA256.hash(String(at), "base64")).join();

/** Most of it compresses only with a dictionary. */
export function objectOf(name: string): Uint8Array {
  return Buffer.from(`${name} ${shared} ${Bun.SHA256.hash(name, "hex")} ${name.repeat(30)}`);
}

export class RowForms {
  readonly counts = {
    "start with a dictionary": 0,
    "start that needs a conversion": 0,
    "start during a conversion": 0,
  };

  /** Returns true for every second start that has rows to convert. That member is to crash. */
  started({ state, options }: Member): boolean {
    const { counts } = this;
    if (state.store.rows.dictionaries.all().length > 0) counts["start with a dictionary"]++;
    if (state.conversion.progress < 1) counts["start during a conversion"]++;
    const changesForm = state.store.rows.codec.compresses !== options.compression;
    if (!changesForm || state.featureLevel < compressedDataLevel) return false;
    return ++counts["start that needs a conversion"] % 2 === 1;
  }
}
