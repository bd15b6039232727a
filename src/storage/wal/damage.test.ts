/** Damaged logs: the damage must be reported with file, offset and advice, or must not matter. */
import { beforeAll, describe, expect, test } from "bun:test";
import { byLevel } from "../../../test/tools/level";
import { slowTest } from "../../../test/tools/slow-test";
import type { Entry, HardState } from "../../consensus/types";
import { SeededRng } from "../../base/rng";
import { SimulatedDisk } from "../../../test/sim/disk";
import { formatVersion, readFrameHeader, viewOf } from "./format";
import { createLog, LogDamagedError, LogVersionError, openLog } from "./open-log";
import { compressing } from "./test-support";

const directory = "/data/log";
const identity = { clusterId: 5n, memberId: 6n };
const segmentBytes = 1024;
const lastIndex = 36;

interface Image {
  readonly disk: SimulatedDisk;
  readonly files: readonly string[];
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
}

/** A small log with several segments. Everything in it is acknowledged. */
async function build(end: "closed" | "killed"): Promise<Image> {
  const disk = new SimulatedDisk(new SeededRng(1));
  const log = await createLog({ directory, disk, identity, segmentBytes, encoding: compressing() });
  const entries: Entry[] = [];
  let hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  for (let index = 1; index <= lastIndex; index++) {
    // Every second entry is long enough to be compressed, so the frames alternate between the formats.
    const data = new Uint8Array(index % 2 === 0 ? 400 : 30).fill(index);
    const entry: Entry = { index, term: 2, kind: "command", data };
    // No commit index: it would reveal damage by itself.
    hardState = { term: 2, vote: BigInt(index), commit: 0 };
    await log.append({ entries: [entry], hardState });
    entries.push(entry);
  }
  if (end === "closed") await log.close();
  else disk.restart();
  const files = disk.list(directory).map((name) => `${directory}/${name}`);
  return { disk, files, entries, hardState };
}

type Outcome = "refused" | "harmless";

/** Opens a damaged copy. It must be refused with a proper error, or have its whole content. */
async function judge(
  image: Image,
  damage: (disk: SimulatedDisk) => void,
  appliedIndex = 0,
): Promise<Outcome> {
  const disk = image.disk.clone(new SeededRng(2));
  damage(disk);
  let opened;
  try {
    opened = await openLog({ directory, disk, segmentBytes, tailBytesMax: 1e6, appliedIndex });
  } catch (error) {
    if (error instanceof LogVersionError) return "refused";
    if (!(error instanceof LogDamagedError)) throw error;
    expect(error.file).toStartWith(`${directory}/`);
    expect(error.offset).toBeGreaterThanOrEqual(0);
    expect(error.message).toContain(`${error.file} at byte ${error.offset}`);
    expect(error.message).toContain("remove this member and add it again");
    return "refused";
  }
  const { recovered } = opened;
  if (recovered.lastIndex !== lastIndex || !Bun.deepEquals(recovered.hardState, image.hardState)) {
    throw new Error(`acknowledged writes are gone silently: the log ends at ${recovered.lastIndex}`);
  }
  expect(recovered.tail).toEqual([...image.entries]);
  return "harmless";
}

/** Number of bytes in use in a file. Only preallocated zeros follow. */
function usedBytes(disk: SimulatedDisk, file: string): number {
  return disk.content(file).findLastIndex((byte) => byte !== 0) + 1;
}

for (const end of ["closed", "killed"] as const) {
  describe(`[P20] damage to a log that was ${end}`, () => {
    let image: Image;
    beforeAll(async () => {
      image = await build(end);
    });

    test("the fixture has enough content to corrupt", async () => {
      expect(image.files.length).toBeGreaterThanOrEqual(5);
      expect(await judge(image, () => {})).toBe("harmless");
    });

    test("a flipped bit at any position is detected or harmless", async () => {
      const outcomes = { refused: 0, harmless: 0 };
      const rng = new SeededRng(3);
      const stride = byLevel({ quick: 61, ci: 1 });
      for (const file of image.files) {
        for (let offset = 0; offset < image.disk.content(file).length; offset += stride) {
          const outcome = await judge(image, (disk) => disk.flipBit(file, offset, rng.below(8)));
          outcomes[outcome]++;
        }
      }
      const used = image.files.reduce((sum, file) => sum + usedBytes(image.disk, file), 0);
      // Damage is harmless only where there are no data: in slots, the last marker and unused space.
      expect(outcomes.refused).toBeGreaterThan((used / stride) * 0.8);
      expect(outcomes.harmless).toBeGreaterThan(0);
    });

    slowTest("a file truncated to any length is rejected, and so is a missing one", async () => {
      for (const file of image.files) {
        const isSpare = usedBytes(image.disk, file) === 0;
        for (let size = 0; size < usedBytes(image.disk, file); size += 7) {
          expect(await judge(image, (disk) => disk.damage(file, (content) => content.slice(0, size)))).toBe(
            "refused",
          );
        }
        if (!isSpare && file !== image.files[0]) {
          const isNewest = image.files.every((other) => other <= file || usedBytes(image.disk, other) === 0);
          const opening = judge(image, (disk) => disk.remove(file));
          // Without commit or applied index, nothing shows that a whole newest segment is missing.
          if (!isNewest) expect(await opening).toBe("refused");
          else await opening.catch(() => {});
        }
      }
    });

    test("a zeroed sector is detected or harmless", async () => {
      let refused = 0;
      for (const file of image.files) {
        for (let offset = 0; offset < image.disk.content(file).length; offset += 512) {
          const zeroed = judge(image, (disk) =>
            disk.damage(file, (content) => void content.fill(0, offset, offset + 512)),
          );
          const isLast = offset + 512 >= usedBytes(image.disk, file);
          if (end === "killed" && isLast) {
            // The last frames are gone together with their marker. Only the applied index can reveal that; see below.
            if ((await zeroed.catch(() => "lost")) === "refused") refused++;
          } else if ((await zeroed) === "refused") refused++;
        }
      }
      expect(refused).toBeGreaterThanOrEqual(image.files.length);
    });

    slowTest("a misdirected sector write is detected or harmless", async () => {
      let refused = 0;
      for (const from of image.files) {
        for (const to of image.files) {
          for (const [source, target] of [
            [0, 0],
            [0, 512],
            [512, 0],
            [512, 512],
          ] as const) {
            if (from === to && source === target) continue;
            const outcome = await judge(
              image,
              (disk) => {
                const sector = disk.content(from).slice(source, source + 512);
                disk.damage(to, (content) => void content.set(sector, target));
              },
              // Only the state's applied index shows that the last sector of a killed log is missing.
              end === "killed" ? lastIndex : 0,
            );
            if (outcome === "refused") refused++;
          }
        }
      }
      expect(refused).toBeGreaterThan(image.files.length);
    });

    test("swapped segments are rejected", async () => {
      const [first, second] = [image.files[1]!, image.files[2]!];
      const swap = (disk: SimulatedDisk) => {
        const one = disk.content(first).slice();
        const other = disk.content(second).slice();
        disk.damage(first, () => other);
        disk.damage(second, () => one);
      };
      expect(await judge(image, swap)).toBe("refused");
    });
  });
}

describe("[P20] a log that does not cover the applied index", () => {
  const data = new Uint8Array(10);
  const entriesTo = (last: number): Entry[] =>
    Array.from({ length: last }, (_, i) => ({ index: i + 1, term: 1, kind: "command", data }));

  async function openWith(appliedIndex: number, prepare: (disk: SimulatedDisk) => Promise<void>) {
    const disk = new SimulatedDisk(new SeededRng(4));
    await prepare(disk);
    return openLog({ directory, disk, segmentBytes, tailBytesMax: 1e6, appliedIndex });
  }

  test("is rejected if it ends too early", async () => {
    const opening = openWith(6, async (disk) => {
      const log = await createLog({ directory, disk, identity, segmentBytes });
      await log.append({ entries: entriesTo(5) });
      await log.close();
    });
    await expect(opening).rejects.toThrow(/ends at entry 5, but the state has applied entry 6/);
    await opening.catch(() => {});
  });

  test("is rejected if it starts too late, unless a snapshot is waiting to be installed", async () => {
    const snapshot = {
      index: 50,
      term: 3,
      configuration: { voters: [6n], learners: [] },
      digest: new Uint8Array(4),
    };
    const prepare = (withSnapshot: boolean) => async (disk: SimulatedDisk) => {
      const log = await createLog({ directory, disk, identity, segmentBytes });
      await log.append({ entries: entriesTo(5) });
      if (withSnapshot) await log.append({ entries: [], snapshot });
      else {
        for (let index = 6; index < 80; index++) {
          await log.append({ entries: [{ index, term: 1, kind: "command", data }] });
        }
        await log.cut(70);
      }
      await log.close();
    };
    expect((await openWith(5, prepare(true))).recovered.snapshot).toEqual(snapshot);
    const opening = openWith(5, prepare(false));
    await expect(opening).rejects.toThrow(/starts after entry \d+, but the state has only applied entry 5/);
    await opening.catch(() => {});
  });
});

describe("a log of a newer format", () => {
  test("is rejected with advice, and not modified", async () => {
    const image = await build("closed");
    const file = image.files[0]!;
    image.disk.damage(file, (content) => {
      content[4] = formatVersion + 1;
      viewOf(content).setUint32(56, Bun.hash.crc32(content.subarray(0, 56)), true);
    });
    expect(readFrameHeader(image.disk.content(file), viewOf(image.disk.content(file)), 0)?.version).toBe(
      formatVersion + 1,
    );
    const before = image.disk.content(file);
    const opening = openLog({ directory, disk: image.disk, segmentBytes, tailBytesMax: 1, appliedIndex: 0 });
    await expect(opening).rejects.toThrow(/format version 3 .*start the version that wrote it/);
    await expect(opening).rejects.toThrow(LogVersionError);
    await opening.catch(() => {});
    expect(image.disk.content(file)).toEqual(before);
  });
});

describe("a record corrupted while the member runs", () => {
  test("is detected when it is read", async () => {
    const disk = new SimulatedDisk(new SeededRng(1));
    const log = await createLog({ directory, disk, identity, segmentBytes: 65_536 });
    await log.append({
      entries: [{ index: 1, term: 1, kind: "command", data: new Uint8Array(300).fill(7) }],
    });
    const file = `${directory}/${disk.list(directory)[0]}`;
    disk.flipBit(file, disk.content(file).indexOf(7) + 100, 3);
    expect(() => log.read(1, 2, 1000)).toThrow(LogDamagedError);
  });

  test("is also detected in a compressed block", async () => {
    const disk = new SimulatedDisk(new SeededRng(1));
    const log = await createLog({ directory, disk, identity, segmentBytes: 65_536, encoding: compressing() });
    const data = new Uint8Array(300).fill(7);
    await log.append({ entries: [{ index: 1, term: 1, kind: "command", data }] });
    const file = `${directory}/${disk.list(directory)[0]}`;
    const compressed = Bun.zstdCompressSync(data, { level: 1 });
    const start = Buffer.from(disk.content(file)).indexOf(compressed);
    expect(start).toBeGreaterThan(0);
    for (let at = start; at < start + compressed.length; at++) {
      disk.flipBit(file, at, 3);
      expect(() => log.read(1, 2, 1000)).toThrow(LogDamagedError);
      disk.flipBit(file, at, 3);
    }
  });
});
