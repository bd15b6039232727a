import { describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { SimulatedDisk } from "../../../test/sim/disk";
import { type DataKey, EncryptionKeyError } from "../../base/crypto/data-keys";
import { SeededRng } from "../../base/rng";
import type { Entry } from "../../consensus/types";
import { blockPayloadBytes, decodeBlock, encodeBlock } from "./block";
import { frameHeaderBytes, readFrameHeader, viewOf } from "./format";
import { createLog, LogDamagedError, LogFullError, openLog } from "./open-log";
import { compressing, testLogKeys } from "./test-support";
import type { LogEncoding, LogKeys } from "./types";

const directory = "/data/log";
const file = `${directory}/0000000000000001.wal`;
const segmentBytes = 1024 ** 2;

function entries(from: number, count: number, bytes = 4_000, term = 1): Entry[] {
  return Array.from({ length: count }, (_, i) => ({
    index: from + i,
    term,
    kind: i % 7 === 3 ? "configuration" : "command",
    data: new Uint8Array(bytes).fill(from + i),
  }));
}

async function setUp(encoding: LogEncoding | undefined, keyRing?: LogKeys) {
  const disk = new SimulatedDisk(new SeededRng(1));
  const identity = { clusterId: 1n, memberId: 2n };
  const log = await createLog({ directory, disk, identity, segmentBytes, encoding, keyRing });
  const reopen = async (tailBytesMax = 1e9, appliedIndex = 0) => {
    await log.close();
    return openLog({ directory, disk, segmentBytes, tailBytesMax, appliedIndex, keyRing });
  };
  return { disk, log, reopen };
}

/** The highest format version of the segment's frames. */
function versionOf(disk: SimulatedDisk): number {
  const bytes = disk.content(file);
  let version = 0;
  for (let at = 0; at < 8_192; at += 8) {
    version = Math.max(version, readFrameHeader(bytes, viewOf(bytes), at)?.version ?? 0);
  }
  return version;
}

/** An encoding whose compressions end when the test says so. */
function held() {
  const ends: (() => void)[] = [];
  return { ends, encoding: compressing(() => new Promise((resolve) => ends.push(resolve))) };
}

describe("compressed entries", () => {
  test("take less space, and are read singly, in ranges and by a log that does not compress", async () => {
    const { disk, log, reopen } = await setUp(compressing());
    const written = [...entries(1, 100), ...entries(101, 2, 200_000), ...entries(103, 20, 4_000, 2)];
    await log.append({ entries: written });
    expect(log.sizeBytes).toBeLessThan(8_000);
    expect(versionOf(disk)).toBe(2);
    for (const entry of written) expect(log.read(entry.index, 200, 1)).toEqual([entry]);
    expect((await reopen()).recovered.tail).toEqual(written);
  });

  test("count towards the tail at their uncompressed size", async () => {
    const { log, reopen } = await setUp(compressing());
    await log.append({ entries: entries(1, 320) });
    expect((await reopen(300_000)).recovered.tail).toEqual(entries(1, 320).slice(-64));
  });

  test("that do not shrink are written in format 1", async () => {
    const { disk, log } = await setUp(compressing());
    await log.append({ entries: [{ index: 1, term: 1, kind: "command", data: randomBytes(4_000) }] });
    expect(versionOf(disk)).toBe(1);
  });

  test("become durable in order, without waiting for later ones", async () => {
    const { ends, encoding } = held();
    const { log, reopen } = await setUp(encoding);
    const durable: number[] = [];
    const batches = [entries(1, 3), entries(4, 3), entries(5, 1, 4_000, 2)];
    const done = batches.map((batch, i) => log.append({ entries: batch }).then(() => durable.push(i)));
    const expected = [...batches[0]!, batches[1]![0]!, ...batches[2]!];
    ends[2]!();
    ends[0]!();
    await done[0];
    expect(durable).toEqual([0]);
    expect([log.lastIndex, log.term(5)]).toEqual([5, 2]);
    expect(log.read(1, 9, 1e9)).toEqual(expected);
    ends[1]!();
    await done[2];
    expect(durable).toEqual([0, 1, 2]);
    expect((await reopen()).recovered.tail).toEqual(expected);
  });

  test("are rejected if the preceding batch is rejected", async () => {
    const { ends, encoding } = held();
    const { disk, log } = await setUp(encoding);
    disk.failSyncs(1, "ENOSPC");
    const appends = Promise.allSettled([1, 2].map((index) => log.append({ entries: entries(index, 1) })));
    ends[0]!();
    for (const outcome of await appends) expect(outcome).toMatchObject({ reason: expect.any(LogFullError) });
    expect(log.lastIndex).toBe(0);
  });

  test.each([
    ["malformed", () => new Uint8Array(20)],
    ["longer than recorded", () => Bun.zstdCompressSync(new Uint8Array(10_000_000))],
    ["shorter than recorded", () => Bun.zstdCompressSync(new Uint8Array(3_999))],
  ])("are reported as corrupt if they match their checksum but are %s", async (_name, content) => {
    const { log } = await setUp({
      compressor: {
        runsOf: ([entry]) => [{ payloads: [entry!.data], compressed: content(), busy: undefined }],
      },
    });
    await log.append({ entries: entries(1, 1) });
    expect(() => log.read(1, 2, 1)).toThrow(LogDamagedError);
  });
});

test("with a data key, the batches of a frame share one encrypted block", async () => {
  const { disk, log, reopen } = await setUp(undefined, testLogKeys());
  const before = log.sizeBytes;
  await Promise.all([log.append({ entries: entries(1, 5, 8) }), log.append({ entries: entries(6, 5, 8) })]);
  // A frame and a marker. The block has two headers, ten rows, key id, nonce, data and tag, and is padded.
  expect(log.sizeBytes - before).toBe(2 * frameHeaderBytes + 28 + 8 + 10 * 4 + 29 + 10 * 8 + 7);
  expect(versionOf(disk)).toBe(2);
  expect(Buffer.from(disk.content(file)).includes(Buffer.alloc(8, 7))).toBe(false);
  expect((await reopen()).recovered.tail).toEqual([...entries(1, 5, 8), ...entries(6, 5, 8)]);
});

test("an encrypted block that was altered, moved or replaced by a plain one is not decoded", () => {
  const ring = { ...testLogKeys(), isLogCurrent: true };
  const encoded = (key: DataKey | undefined) => {
    const target = new Uint8Array(blockPayloadBytes(2, 16, key !== undefined));
    encodeBlock(target, viewOf(target), 0, { entries: entries(5, 2, 8), compressed: undefined, key });
    return { term: 1, index: 5, payload: target };
  };
  const record = encoded(ring.keys.active);
  expect(decodeBlock(record, ring)).toEqual(entries(5, 2, 8));
  const altered = Array.from(record.payload, (byte, at) => ({
    ...record,
    payload: record.payload.with(at, byte ^ 1),
  }));
  const keyIdAt = blockPayloadBytes(2, 0) - 1;
  const [withOtherKey] = altered.splice(keyIdAt, 1);
  for (const wrong of [...altered, { ...record, index: 6 }, { ...record, term: 2 }, encoded(undefined)])
    expect(decodeBlock(wrong, ring)).toBeUndefined();
  // A missing or outdated key ring is not damage, which managed mode would repair.
  expect(() => decodeBlock(record)).toThrow(EncryptionKeyError);
  expect(() => decodeBlock(withOtherKey!, ring)).toThrow(EncryptionKeyError);
});

test("after a segment roll, truncation removes every older segment, even in an idle log", async () => {
  const { disk, log, reopen } = await setUp(undefined);
  await log.append({ entries: entries(1, 5, 8), hardState: { term: 1, vote: 2n, commit: 3 } });
  const first = await log.roll();
  expect([log.cutIndexFor(first), log.oldestSequence]).toEqual([5, 1]);
  await log.append({ entries: entries(5, 1, 8, 2) });
  expect(log.cutIndexFor(first)).toBeUndefined();
  const second = await log.roll();
  await log.cut(log.cutIndexFor(second)!);
  expect([log.oldestSequence, disk.list(directory).length, log.firstIndex]).toEqual([second, 1, 6]);
  expect((await reopen(0, 5)).recovered).toMatchObject({
    lastIndex: 5,
    hardState: { term: 1, vote: 2n, commit: 3 },
  });
});
