import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { toBinaryString } from "../../base/bytes";
import { systemClock } from "../../base/system";
import { hourMs } from "../../base/text/duration";
import { type KeyValue, KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import type { RangeRequest } from "../../proto/gen/etcd/rpc_pb";
import type { Findings } from "../../state/standby/record";
import { isComparisonDue, KeyComparison } from "./compare";
import { versionOfKeyValue } from "./key-version";
import { Diverged, type Session } from "./session";

const kv = (key: string, value = "v", modRevision = 2n): KeyValue =>
  create(KeyValueSchema, { key: Buffer.from(key), value: Buffer.from(value), modRevision, version: 1n });
const own = [kv("b"), kv("d")];

/** The standby returns one key per page. */
async function compareWith(theirs: readonly KeyValue[]): Promise<Findings[]> {
  const saved: Findings[] = [];
  const host = {
    view: async () => ({ revision: 9, nowMs: 5 }),
    save: async (findings: Findings) => void saved.push(findings),
    async page(from: string) {
      const [first, second] = own.map(versionOfKeyValue).filter(({ key }) => key >= from);
      return { versions: [first], next: second && `${first!.key}\0` };
    },
  };
  const source = {
    clock: systemClock,
    async call(_name: string, { key: low, rangeEnd, limit }: RangeRequest) {
      const isBelowEnd = (key: Uint8Array) =>
        toBinaryString(rangeEnd) === "\0" || Buffer.compare(key, rangeEnd) < 0;
      return {
        kvs: theirs
          .filter(({ key }) => Buffer.compare(key, low) >= 0 && isBelowEnd(key))
          .slice(0, Number(limit)),
      };
    },
  };
  await new KeyComparison().run({ host, source, target: { revision: 9 } } as unknown as Session);
  return saved;
}

test("equal keys are recorded as compared", async () => {
  expect(await compareWith(own)).toEqual([{ compared: { atMs: 5, revision: 9 } }]);
});

test.each([
  ["a key before the first", [kv("a"), ...own]],
  ["a key between two pages", [kv("b"), kv("c"), kv("d")]],
  ["a key after the last", [...own, kv("e")]],
  ["a missing key", [kv("b")]],
  ["another value", [kv("b"), kv("d", "w")]],
  ["another revision", [kv("b"), kv("d", "v", 3n)]],
])("a source with %s has diverged", async (_what, theirs) => {
  await expect(compareWith(theirs)).rejects.toBeInstanceOf(Diverged);
});

test("a comparison is due at first, after a day, and after a gap", () => {
  const record = { role: "standby", compared: { atMs: 0, revision: 9 } } as const;
  expect(isComparisonDue({ role: "standby" }, 0)).toBe(true);
  expect([23, 24].map((hours) => isComparisonDue(record, hours * hourMs))).toEqual([false, true]);
  expect(isComparisonDue({ ...record, gap: { fromRevision: 9, untilRevision: 20 } }, 0)).toBe(true);
});
