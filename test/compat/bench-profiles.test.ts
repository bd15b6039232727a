/** `keelson bench --profile` against real servers, whose revisions and watch events must add up. */
import { expect, test } from "bun:test";
import { benchCommand } from "../../src/command/bench/bench";
import { runCaptured } from "../../src/command/framework/test-support";
import { startEtcd, startKeelson } from "../tools/server";

async function bench(words: string) {
  const { code, out, error } = await runCaptured("keelson bench", benchCommand, words.split(" "));
  return { code, text: error + out };
}

test.each([
  ["keelson", startKeelson],
  ["etcd", startEtcd],
] as const)("the profiles run on %s", async (_, start) => {
  const server = await start();
  const report = async (words: string) => {
    const { code, text } = await bench(
      `--profile ${words} --total 400 --no-probe --json --endpoints ${server.url}`,
    );
    expect(code, text).toBe(0);
    return JSON.parse(text);
  };
  try {
    const mixed = await report("control-plane --rate 2000");
    expect(Object.keys(mixed.latencyMsByKind).toSorted()).toEqual(["get", "list", "put", "update"]);
    expect(mixed.written).toBeWithin(200, 280);
    expect(mixed.watch).toMatchObject({ watchers: 20, delivered: mixed.written });
    // The second run finds the objects of the first, and has no conflict.
    for (let run = 0; run < 2; run++) expect((await report("large-cluster")).written).toBe(400);
    expect((await report("guarded-writes --key-space 1")).written).toBeWithin(1, 400);
  } finally {
    await server.stop();
  }
});

test("a profile replaces the workload", async () => {
  expect(await bench("put --profile control-plane")).toEqual({
    code: 2,
    text: "keelson bench: a workload cannot be used with --profile\n",
  });
});
