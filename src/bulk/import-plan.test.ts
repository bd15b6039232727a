import { heapStats } from "bun:jsc";
import { expect, test } from "bun:test";
import { slowTest } from "../../test/tools/slow-test";
import { PlainCall } from "../api/plain-call";
import { emptyBytes } from "../base/bytes";
import { objectJson } from "../service/undelete/test-support";
import { planImport } from "./import-plan";
import type { ServiceAccess } from "./store";

const options = { prefix: emptyBytes, overwrite: false, listedMax: 10 };

function emptyStore(mayRead = (_key: Uint8Array) => true): ServiceAccess {
  const services = {
    store: { revision: 1, keys: { range: () => ({ count: 0 }) } },
    kv: {
      async range({ key }: { readonly key: Uint8Array }) {
        if (!mayRead(key)) throw new Error("permission denied");
        return { header: { revision: 1n }, kvs: [] };
      },
    },
    rights: { of: () => ({ root: false, read: mayRead, write: () => true }) },
    browser: { fitsOneStep: () => true },
    quotas: { forecast: async () => undefined },
    rollbacks: { list: () => [] },
  };
  return { services, call: new PlainCall({ kind: "user", user: "alice" }) } as unknown as ServiceAccess;
}

const lines = (count: number, line: (at: number) => string): string =>
  Array.from({ length: count }, (_, at) => `${line(at)}\n`).join("");

function liveObjects(): number {
  Bun.gc(true);
  return heapStats().objectCount;
}

test("a plan keeps no object per key, and little more than the bytes of the file", async () => {
  const keys = 30_000;
  const text = lines(keys, (at) => `app/${at}=${"v".repeat(100)}`);
  const before = liveObjects();
  const { plan } = await planImport(emptyStore(), Buffer.from(text), options);
  expect(liveObjects() - before).toBeLessThan(keys);
  expect(plan.writes.length).toBe(keys);
  expect(plan.writes.bytes).toBeWithin(plan.bytes, 1.8 * text.length);
});

test("a missing key that the user may not read is refused", async () => {
  const access = emptyStore((key) => Buffer.from(key).toString() !== "c");
  await expect(planImport(access, Buffer.from("a=1\nb=1\nc=1\n"), options)).rejects.toThrow(
    "permission denied",
  );
});

slowTest("an import of more objects than its memory allows is refused", async () => {
  const entry = (at: number) => {
    const key = `/registry/configmaps/shop/n${at}`;
    return JSON.stringify({ key, value: objectJson(key) });
  };
  const plan = planImport(emptyStore(), Buffer.from(lines(50_001, entry)), {
    ...options,
    name: "keys.ndjson",
  });
  await expect(plan).rejects.toThrow("limited to 50,000 Kubernetes objects");
});
