/** `ctl diff` and `ctl ls --sort` print the same whether they ask the member or read all keys, as with etcd. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { GrpcClient } from "../../src/client/grpc-client";
import { RestClient } from "../../src/client/rest-client";
import { runCommand } from "./commands";
import { RestHarness } from "./harness";

const keyCount = 4_000;
let member: RestHarness;
/** The revisions at which all keys exist, a few have changed, and many have. */
const revisions: number[] = [];

beforeAll(async () => {
  member = await RestHarness.start();
  const client = new GrpcClient({ endpoints: [member.url] });
  const keyOf = (number: number) => Buffer.from(`k/${10_000 + number}`);
  async function putAll(from: number, to: number, valueOf: (number: number) => string): Promise<void> {
    for (let first = from; first < to; first += 100) {
      const puts = Array.from({ length: 100 }, (_, at) => ({
        key: keyOf(first + at),
        value: Buffer.from(valueOf(first + at)),
      }));
      await client.call("txn", {
        success: puts.map((value) => ({ request: { case: "requestPut", value } })),
      });
    }
  }
  const mark = () => revisions.push(member.server.member.state.revision);
  const original = (number: number) => "v".repeat(number % 50);
  await putAll(0, keyCount, original);
  mark();
  const { ID: lease } = await client.call("leaseGrant", { ID: -5n, TTL: 600n });
  await client.call("put", { key: keyOf(7), value: Buffer.from("\ufeffleased"), lease });
  await client.call("put", { key: keyOf(8), value: Buffer.from(original(8)), lease });
  await client.call("put", { key: keyOf(9) });
  await client.call("put", { key: Buffer.from("k/\xff\0", "latin1"), value: Buffer.of(0xfe, 0) });
  await client.call("deleteRange", { key: keyOf(3_500) });
  mark();
  await putAll(100, 1_300, () => "new");
  await putAll(1_400, 2_600, original);
  await putAll(3_900, 4_100, () => "last");
  mark();
  client.close();
});
afterAll(() => member.stop());

/** Returns how many keys the command has downloaded with etcd's API. */
async function expectSameAsWithoutRest(line: string): Promise<number> {
  const run = () => runCommand(member.url, ["ctl", ...line.split(" ")]);
  let expected;
  {
    const notFound = { status: 404, text: "", body: undefined, problem: undefined };
    using _ = spyOn(RestClient.prototype, "request").mockResolvedValue(notFound);
    expected = await run();
  }
  using calls = spyOn(GrpcClient.prototype, "call");
  const { code, out } = await run();
  expect({ code, out }).toEqual({ code: 0, out: expected.out });
  const responses = await Promise.all(calls.mock.results.map(({ value }) => value as { kvs?: unknown[] }));
  return responses.reduce((sum, { kvs = [] }) => sum + kvs.length, 0);
}

test.each(["", " -w json", " --keys-only"])(
  "a diff%s reads no unchanged keys, unless they are near many changes",
  async (flags) => {
    const [full, few, many] = revisions;
    for (const points of [`${full}..${few}`, `${few}..${full}`, `${few}..${few}`])
      for (const prefix of ["k/", ""])
        expect(await expectSameAsWithoutRest(`diff ${prefix} --rev ${points}${flags}`)).toBe(0);
    for (const points of [`${full}..${many}`, `${many}..${few}`])
      expect(await expectSameAsWithoutRest(`diff k/ --rev ${points}${flags}`)).toBeLessThan(2 * keyCount);
  },
);

test("after a stretch of many changes, a diff asks the member again", async () => {
  using requests = spyOn(RestClient.prototype, "request");
  await runCommand(member.url, ["ctl", "diff", "k/", `--rev=${revisions[0]}`]);
  expect(requests.mock.calls.length).toBeGreaterThan(1);
});

test.each([
  "--sort size --limit 10",
  "--sort size --limit 1000 -w json",
  "--sort version --limit 5 -w table",
  "--sort revision --ascending --limit 120 -w json",
  "--sort size --limit 3 --find LEASED --values -w table",
  "--sort revision --limit 9 --rev 4 -w json",
])("ls %s reads only the keys that it shows", async (flags) => {
  expect(await expectSameAsWithoutRest(`ls k/ ${flags}`)).toBeLessThanOrEqual(5);
});
