import { expect, test } from "bun:test";
import { txnOf } from "../kv/batches";
import { checkingSpace } from "./quota-space";

test("transactions in flight count against the free space", async () => {
  // A quarter of this quota is reserved, which leaves 2,500 bytes.
  const space = { quotaBytes: 10_000, freeBytes: 5_000 };
  const commit = checkingSpace(
    () => Bun.sleep(1).then(() => true),
    () => space,
    () => true,
  );
  const txn = txnOf([{ key: Buffer.from("k"), value: Buffer.alloc(999), base: 0n }]);
  const results = await Promise.allSettled([commit(txn), commit(txn), commit(txn)]);
  expect(results.map(({ status }) => status)).toEqual(["fulfilled", "fulfilled", "rejected"]);
  expect(await commit(txn)).toBe(true);
});

test("deletes leave only a twentieth of the quota free", async () => {
  const txn = txnOf([{ key: Buffer.from("k"), value: undefined, base: 1n }]);
  const commitWith = (freeBytes: number) =>
    checkingSpace(
      async () => true,
      () => ({ quotaBytes: 10_000, freeBytes }),
      () => true,
    )(txn);
  expect(await commitWith(1_000)).toBe(true);
  await expect(commitWith(600)).rejects.toThrow("increase --quota-backend-bytes");
});
