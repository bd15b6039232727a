import { expect, test } from "bun:test";
import { txnOf } from "../kv/batches";
import { checkingSpace } from "./quota-space";

test("transactions in flight count against the free space", async () => {
  // A quarter of this quota is reserved, which leaves 2,500 bytes.
  const space = { quotaBytes: 10_000, freeBytes: 5_000 };
  const commit = await checkingSpace(() => Bun.sleep(1).then(() => 1n), { space: () => space });
  const txn = txnOf([{ key: Buffer.from("k"), value: Buffer.alloc(999), base: 0n }]);
  const results = await Promise.allSettled([commit(txn), commit(txn), commit(txn)]);
  expect(results.map(({ status }) => status)).toEqual(["fulfilled", "fulfilled", "rejected"]);
  expect(await commit(txn)).toBe(1n);
});

test("deletes leave only a twentieth of the quota free", async () => {
  const txn = txnOf([{ key: Buffer.from("k"), value: undefined, base: 1n }]);
  async function commitWith(freeBytes: number) {
    const commit = await checkingSpace(async () => 1n, { space: () => ({ quotaBytes: 10_000, freeBytes }) });
    await commit(txn);
    return commit(txn);
  }
  expect(await commitWith(1_000)).toBe(1n);
  await expect(commitWith(600)).rejects.toThrow("increase --quota-backend-bytes");
});
