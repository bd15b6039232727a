import { expect, spyOn, test } from "bun:test";
import { availableParallelism } from "node:os";
import { hashPassword, isPassword } from "./passwords";

test("hashing and verifying leave a thread of the pool for syncing the log", async () => {
  const hash = Buffer.from(await hashPassword("secret", 4));
  using hashes = spyOn(Bun.password, "hash");
  using verifications = spyOn(Bun.password, "verify");
  const threads = Math.max(2, availableParallelism());
  const jobs = Array.from({ length: threads }, () => [hashPassword("secret", 4), isPassword("secret", hash)]);
  const started = () => hashes.mock.calls.length + verifications.mock.calls.length;
  expect(started()).toBeLessThan(threads);
  await Promise.all(jobs.flat());
  expect(started()).toBe(2 * threads);
});
