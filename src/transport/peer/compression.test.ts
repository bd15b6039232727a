import { afterEach, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { EntryCompressor } from "../../base/compression/entry-compressor";
import { type Compress, compressInThreadPool } from "../../base/compression/zstd";
import { ByteWriter, Malformed } from "./bytes";
import { type Append, decodeMessage, encodeMessage, prefixBytes } from "./codec";
import { CompressingQueue } from "./compressing-queue";
import { compressedAppendBytesMax, compressingAppendsMax } from "./limits";
import { TestMember } from "./test-support";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";

ignorePausesInEachTest();

const members: TestMember[] = [];
afterEach(() => Promise.all(members.splice(0).map(({ transport }) => transport.close())));

function appendOf(previousIndex: number, payloads: readonly Uint8Array[]): Append {
  const entries = payloads.map((data, i) => ({
    term: 2,
    index: previousIndex + i + 1,
    kind: i === 1 ? ("configuration" as const) : ("command" as const),
    data,
  }));
  return { kind: "append", from: 1n, to: 2n, term: 2, previousIndex, previousTerm: 1, commit: 0, entries };
}

const filled = (bytes: number) => new Uint8Array(bytes).fill(bytes % 251);

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await Bun.sleep(2);
}

/** Sends mixed appends to a follower. */
async function replicate() {
  const calls = [0, 0];
  const [leader, follower] = [await TestMember.open(1n), await TestMember.open(2n)];
  members.push(leader, follower);
  for (const [i, member] of [leader, follower].entries()) {
    const compress: Compress = (bytes) => (calls[i]!++, compressInThreadPool(bytes));
    member.compressor = new EntryCompressor(compress, true);
  }
  leader.start(follower);
  follower.start(leader);
  await until(() => leader.connected(follower) && follower.connected(leader));
  // Once this has arrived, the bulk lane is open.
  leader.transport.send([appendOf(0, [])]);
  await until(() => follower.received.length === 1);
  const appends = [
    appendOf(0, [filled(20_000), filled(30_000), filled(300_000), filled(10)]),
    appendOf(4, []),
    appendOf(4, [new Uint8Array(randomBytes(70_000))]),
    appendOf(5, [filled(100)]),
  ];
  expect(leader.transport.send(appends)).toBe(true);
  await until(() => follower.received.length === 5);
  expect(follower.received.slice(1)).toEqual(appends);
  return { calls, follower };
}

test("appends arrive in order, and the follower's log need not compress them again", async () => {
  const { calls, follower } = await replicate();
  const runs = follower.compressor!.runsOf((follower.received[1] as Append).entries)!;
  expect(runs.map(({ compressed }) => compressed !== undefined)).toEqual([true, true, false]);
  expect(calls).toEqual([3, 0]);
});

test("while compression hangs, the number of queued appends is limited", () => {
  const sent: unknown[] = [];
  const lane = {
    open: true,
    send: (message: unknown) => sent.push(message) > 0,
  };
  const queue = new CompressingQueue(lane, new EntryCompressor(() => new Promise(() => {}), true));
  const first = appendOf(0, [filled(40_000)]);
  queue.send(first);
  for (let i = 0; i < compressingAppendsMax; i++) queue.send(appendOf(1, []));
  expect(sent).toEqual([first]);
});

test.each([
  ["is malformed", 100, new Uint8Array(30), "damaged"],
  ["is longer than announced", 100, Bun.zstdCompressSync(filled(50_000_000)), "damaged"],
  ["is shorter than announced", 100, Bun.zstdCompressSync(filled(99)), "damaged"],
  ["is announced as too large", compressedAppendBytesMax + 1, new Uint8Array(30), "too large"],
])("a run that %s is refused", (_name, bytes, compressed, reason) => {
  const payloads = [filled(bytes)];
  const writer = new ByteWriter();
  encodeMessage(writer, appendOf(0, payloads), [{ payloads, compressed, busy: undefined }]);
  const decode = () => decodeMessage(writer.bytes, prefixBytes, writer.end, 1n, 2n);
  expect(decode).toThrow(Malformed);
  expect(decode).toThrow(reason);
});
