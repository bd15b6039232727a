/** An obvious model of prefix quotas: it counts all keys before and after each write. */
import { quotasLevel, retainedBytesLevel } from "../../src/base/feature-level";
import type { QuotaBreach, QuotaLimits } from "../../src/base/domain/quota";
import type { Command, RecordChange } from "../../src/proto/gen/keelson/command_pb";
import type { KvModel } from "./kv-model";
import type { SafeguardsModel } from "./safeguards-model";

interface CountedKey {
  readonly key: string;
  readonly value: string;
  readonly lease: bigint;
}

export function usageOf(keys: readonly CountedKey[], prefix: string) {
  const inside = keys.filter(({ key }) => key.startsWith(prefix));
  return {
    bytes: inside.reduce((sum, { key, value }) => sum + key.length + value.length, 0),
    keys: inside.length,
    leases: new Set(inside.map(({ lease }) => lease).filter((lease) => lease !== 0n)).size,
  };
}

export class QuotasModel {
  readonly prefixes = new Map<string, QuotaLimits>();

  readonly keys: KvModel;

  constructor(readonly safeguards: SafeguardsModel) {
    this.keys = safeguards.keys;
    this.keys.breachesOf = (command) => this.#breachesOf(command);
  }

  /** Called with each change of a record that was not refused. */
  recordChanged({ kind, name, value }: RecordChange): void {
    if (kind !== "quota" || !name.startsWith("prefix:")) return;
    const prefix = name.slice("prefix:".length);
    if (value === undefined) this.prefixes.delete(prefix);
    else this.prefixes.set(prefix, JSON.parse(value) as QuotaLimits);
  }

  /** One line for each quota, sorted. By default it counts the model's keys. */
  usageLines(keys?: readonly CountedKey[]): string[] {
    if (this.prefixes.size === 0) return [];
    const counted = keys ?? this.keys.live("\0", "\0", this.keys.revision);
    const lines = [...this.prefixes].map(([prefix, limits]) => {
      const usage = usageOf(counted, prefix);
      return usageLine(
        prefix,
        usage.bytes + this.#retainedBytes(prefix, this.keys.revision),
        usage.keys,
        limits.leases === undefined ? undefined : usage.leases,
      );
    });
    return lines.sort();
  }

  /** Long keys that are deleted at `revision` but not compacted, and the versions that rollbacks have saved. */
  #retainedBytes(prefix: string, revision: number): number {
    const { keys, safeguards } = this;
    const deleted = keys.versions.filter(
      (one) =>
        one.key.length > 1024 &&
        one.version === 0 &&
        one.main > keys.compacted &&
        keys.before(one.key, revision + 1) === one,
    );
    const adding = revision > keys.revision && safeguards.adding !== undefined ? [safeguards.adding] : [];
    return [
      ...deleted.map(({ key }) => ({ key, savedBytes: key.length })),
      ...safeguards.pending.values(),
      ...adding,
    ]
      .filter(({ key }) => key.startsWith(prefix))
      .reduce((sum, { savedBytes }) => sum + savedBytes, 0);
  }

  #breachesOf({ version, isRestore }: Command): QuotaBreach[] {
    if (this.prefixes.size === 0 || version < quotasLevel || isRestore === true) return [];
    const { revision } = this.keys;
    const [earlier, later] = [this.keys.live("\0", "\0", revision), this.keys.live("\0", "\0", revision + 1)];
    return [...this.prefixes].flatMap(([name, limits]) => {
      const [before, after] = [usageOf(earlier, name), usageOf(later, name)];
      if (version >= retainedBytesLevel) {
        before.bytes += this.#retainedBytes(name, revision);
        after.bytes += this.#retainedBytes(name, revision + 1);
      }
      return (["bytes", "keys"] as const)
        .filter(
          (limit) => !limits.warnOnly && after[limit] > Math.max(before[limit], limits[limit] ?? Infinity),
        )
        .map((limit) => ({
          target: { kind: "prefix" as const, name },
          limit,
          figures: { max: limits[limit]!, usage: before[limit], requested: after[limit] - before[limit] },
        }));
    });
  }
}

export function usageLine(prefix: string, bytes: number, keys: number, leases: number | undefined): string {
  return `${JSON.stringify(prefix)}: ${bytes} bytes, ${keys} keys, ${leases ?? "uncounted"} leases`;
}
