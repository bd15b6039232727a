/** The seed that migrates, so that the full level runs it. */
import { expect, test } from "bun:test";
import { buildExecutable } from "../../tools/executable";
import { runSeed } from "./seed";

test("an interrupted and repeated migration loses no write and revives no access", async () => {
  process.env["KEELSON_BINARY"] ??= buildExecutable();
  const actions = ["migrate", "revoke-credentials", "kill-all"];
  const { problems, counts } = await runSeed(2, { actions, seconds: 400, isOutsideCalm: true });
  expect(problems).toEqual([]);
  expect(counts["check: mistake has no effect"]).toBe(2);
});
