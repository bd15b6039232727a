/**
 * Cuts the power at every disk operation. Unsynced data may be lost in any way. A restart must then find all acknowledged
 * batches, perhaps with the ones right after them, and the log must work from there.
 */
import { describe, expect, test } from "bun:test";
import { byLevel } from "../../../test/tools/level";
import type { Entry, HardState } from "../../consensus/types";
import type { Disk } from "../../base/ports";
import { SeededRng } from "../../base/rng";
import { PowerCutError, SimulatedDisk } from "../../../test/sim/disk";
import { wrapSyncs } from "../disk-wrap";
import { createLog, LogDamagedError, LogFailedError, LogFullError, logExists, openLog } from "./open-log";
import { SyncOverlap, syncsMax } from "./sync-overlap";
import { compressing, testLogKeys } from "./test-support";
import type { DurableLog, LogBatch, LogEncoding, LogKeys, RecoveredLog } from "./types";

const directory = "/data/log";
const identity = { clusterId: 11n, memberId: 22n };
/** Small, so that a few dozen batches fill several segments. */
const segmentBytes = 2048;

const seedsPerCut = Number(process.env["KEELSON_POWER_CUT_SEEDS"] ?? byLevel({ quick: 1, ci: 2 }));
const randomRuns = Number(process.env["KEELSON_POWER_CUT_RUNS"] ?? byLevel({ quick: 24, ci: 400 }));

/** The content of a log, in a simple form to compare with. */
interface Content {
  readonly start: number;
  readonly startTerm: number;
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
  readonly snapshot: LogBatch["snapshot"];
}

const emptyContent: Content = {
  start: 0,
  startTerm: 0,
  entries: [],
  hardState: { term: 0, vote: 0n, commit: 0 },
  snapshot: undefined,
};

function lastIndexOf(content: Content): number {
  return content.start + content.entries.length;
}

function after(content: Content, batch: LogBatch): Content {
  let { start, startTerm, entries, hardState, snapshot } = content;
  if (batch.snapshot !== undefined) {
    snapshot = batch.snapshot;
    const agrees = entries[snapshot.index - start - 1]?.term === snapshot.term;
    if (snapshot.index > start && !agrees) {
      ({ index: start, term: startTerm } = snapshot);
      entries = [];
    }
  }
  const first = batch.entries[0];
  if (first !== undefined) entries = [...entries.slice(0, first.index - start - 1), ...batch.entries];
  hardState = batch.hardState ?? hardState;
  return { start, startTerm, entries, hardState, snapshot };
}

/** The differences between what a log returned and what it should hold; undefined when there are none. */
function mismatch(log: DurableLog, recovered: RecoveredLog, content: Content): string | undefined {
  const last = lastIndexOf(content);
  if (recovered.lastIndex !== last || log.lastIndex !== last)
    return `last index ${recovered.lastIndex}, not ${last}`;
  if (!Bun.deepEquals(recovered.hardState, content.hardState)) return "another hard state";
  if (recovered.start.index < content.start) return "a start before the snapshot";
  const kept = content.entries.slice(recovered.start.index - content.start);
  if (!Bun.deepEquals(log.read(recovered.start.index + 1, last + 1, 1e9), kept)) return "other entries";
  const startTerm =
    recovered.start.index === content.start
      ? content.startTerm
      : content.entries[recovered.start.index - content.start - 1]?.term;
  if (recovered.start.term !== startTerm) return `start term ${recovered.start.term}, not ${startTerm}`;
  return undefined;
}

async function ticks(): Promise<void> {
  for (let i = 0; i < 12; i++) await undefined;
}

class CheckFailed extends Error {
  override readonly name = "CheckFailed";
}

class ConstantOverlap extends SyncOverlap {
  override allows(): boolean {
    return true;
  }
}

/** Uses a log like a member over several process runs, and checks the log at the start of each. */
class Driver {
  log: DurableLog | undefined;
  /** The content of the log after each batch that may be in it. The first one is surely on disk. */
  history: Content[] = [emptyContent];
  /** How many of the batches in `history` (from 1 on) were acknowledged. */
  acknowledged = 0;
  /** The last applied entry that is durable in the state database. */
  applied = 0;
  cutTo = 0;
  lives = 0;
  /** Counts of what happened, so that a run in which nothing happened does not pass. */
  repairs = 0;
  cuts = 0;
  snapshots = 0;
  compressions = 0;
  overtakings = 0;
  overlap: SyncOverlap | undefined;

  /** Batches that may not be on disk yet, oldest first. They are appended again when the disk was full. */
  #unpersisted: { readonly batch: LogBatch; readonly done: PromiseWithResolvers<void> }[] = [];
  #full = false;
  #offering = false;
  /** How often the log refused a batch. */
  refusals = 0;
  /** Waits for the result of a sync before each step, like a member whose syncs end in the operating system. */
  hearsFirst = false;

  constructor(
    readonly simulated: SimulatedDisk,
    readonly disk: Disk,
    readonly rng: SeededRng,
    /** Chooses the encoding of each process run, and how long compressions take. Without it, format 1 is written. */
    readonly encodings?: SeededRng,
  ) {}

  #encoding(): { readonly encoding?: LogEncoding; readonly keyRing: LogKeys } {
    const { encodings } = this;
    const draw = encodings?.below(4) ?? 0;
    if (encodings === undefined || draw === 0) return { keyRing: testLogKeys(false) };
    const pause = async () => {
      this.compressions++;
      for (let left = encodings.below(3); left > 0; left--) await ticks();
    };
    return { encoding: compressing(pause), keyRing: testLogKeys(draw === 1) };
  }

  get content(): Content {
    return this.history.at(-1)!;
  }

  get durable(): Content {
    return this.history[this.acknowledged]!;
  }

  #completeSync(): void {
    const { runningSyncs } = this.simulated;
    const at = runningSyncs > 1 ? this.rng.below(runningSyncs) : 0;
    if (at > 0) this.overtakings++;
    this.simulated.completeSync(at);
  }

  /** Completes syncs until the promise is settled or the power is cut. */
  async settle<Value>(promise: Promise<Value>): Promise<Value> {
    const watch = { settled: false };
    const done = () => {
      watch.settled = true;
    };
    promise.then(done, done);
    for (let i = 0; i < 1000; i++) {
      await ticks();
      if (watch.settled) return promise;
      this.offerAgain();
      this.#completeSync();
    }
    throw new CheckFailed("an operation of the log never finished");
  }

  /** Starts the log, new or old, and checks what it found. */
  async start(): Promise<void> {
    const options = { directory, disk: this.disk, segmentBytes, overlap: this.overlap, ...this.#encoding() };
    if (!logExists(directory, this.disk)) {
      if (this.acknowledged > 0) throw new CheckFailed("the whole log is gone");
      this.log = await this.settle(createLog({ ...options, identity }));
      this.history = [emptyContent];
      return;
    }
    let opened;
    try {
      opened = await this.settle(openLog({ ...options, tailBytesMax: 200, appliedIndex: this.applied }));
    } catch (error) {
      if (error instanceof PowerCutError || error instanceof LogFailedError) throw error;
      throw new CheckFailed(`the directory does not start: ${error}`);
    }
    const { log, recovered } = opened;
    this.lives++;
    if (recovered.repaired !== undefined) this.repairs++;
    if (recovered.start.index > 0 && recovered.snapshot === undefined) this.cuts++;
    if (recovered.snapshot !== undefined) this.snapshots++;
    if (recovered.identity.memberId !== identity.memberId) throw new CheckFailed("another identity");
    if (recovered.start.index > Math.max(this.cutTo, this.content.start)) {
      throw new CheckFailed(`the log begins behind ${recovered.start.index}, but was cut to ${this.cutTo}`);
    }
    const reasons: string[] = [];
    for (let k = this.history.length - 1; k >= this.acknowledged; k--) {
      const reason =
        mismatch(log, recovered, this.history[k]!) ?? this.#missingSnapshot(recovered, this.history[k]!);
      if (reason === undefined) {
        // Everything that a start returns is on disk, so it counts as acknowledged from here on.
        this.history = [this.history[k]!];
        this.acknowledged = 0;
        this.log = log;
        return;
      }
      reasons.push(`after batch ${k}: ${reason}`);
    }
    throw new CheckFailed(
      `the log holds no prefix that contains all acknowledged batches: ${reasons.join("; ")}`,
    );
  }

  /** A snapshot record must be there until a cut above its index, because it says that the snapshot is installed. */
  #missingSnapshot(recovered: RecoveredLog, { snapshot }: Content): string | undefined {
    if (snapshot === undefined || snapshot.index <= this.cutTo) return undefined;
    return Bun.deepEquals(recovered.snapshot, snapshot) ? undefined : "another snapshot record";
  }

  append(batch: LogBatch): Promise<void> {
    const generation = this.history;
    generation.push(after(this.content, batch));
    const position = generation.length - 1;
    const offered = { batch, done: Promise.withResolvers<void>() };
    this.#unpersisted.push(offered);
    if (!this.#full) this.#offer(offered);
    const { promise } = offered.done;
    promise.then(
      () => {
        if (this.history === generation) this.acknowledged = Math.max(this.acknowledged, position);
      },
      () => {},
    );
    return promise;
  }

  /** Appends a batch as a member does: batches refused by a full disk are appended again first, in their order. */
  #offer(offered: { readonly batch: LogBatch; readonly done: PromiseWithResolvers<void> }): void {
    const { log } = this;
    log!.append(offered.batch).then(
      () => {
        if (log !== this.log) return;
        if (this.#unpersisted.shift() !== offered)
          throw new CheckFailed("batches became durable out of order");
        offered.done.resolve();
        if (!this.#full) return;
        this.#full = false;
        this.#offering = false;
        for (const waiting of this.#unpersisted) this.#offer(waiting);
      },
      (error: unknown) => {
        if (!(error instanceof LogFullError) || log !== this.log) {
          // The batches that wait behind this one fail as well.
          for (const { done } of [offered, ...this.#unpersisted]) done.reject(error);
          this.#full = false;
          return;
        }
        this.refusals++;
        this.#full = true;
        this.#offering = false;
      },
    );
  }

  /** Appends the refused batches again, because the disk may have space now. */
  offerAgain(): void {
    if (!this.#full || this.#offering || this.#unpersisted[0] === undefined) return;
    this.#offering = true;
    this.#offer(this.#unpersisted[0]);
  }

  #entries(from: number, count: number, term: number): Entry[] {
    return Array.from({ length: count }, (_, i) => ({
      index: from + i,
      term,
      kind: this.rng.below(8) === 0 ? "configuration" : "command",
      data: new Uint8Array(this.rng.below(120)).fill(this.rng.below(256)),
    }));
  }

  /** One random step of a member. */
  async step(): Promise<void> {
    if (this.hearsFirst) await ticks();
    const { rng, content } = this;
    const last = lastIndexOf(content);
    const draw = rng.below(100);
    const term = content.hardState.term + (rng.below(10) === 0 ? 1 : 0);
    const withHardState = (): HardState | undefined =>
      rng.below(2) === 0
        ? {
            term,
            vote: rng.bits64(),
            commit: Math.max(content.hardState.commit, Math.min(lastIndexOf(this.durable), last)),
          }
        : undefined;
    if (draw < 55) {
      void this.append({
        entries: this.#entries(last + 1, 1 + rng.below(5), term),
        hardState: withHardState(),
      });
    } else if (draw < 63) {
      // Overwrites never reach below the commit index.
      const lowest = Math.max(content.hardState.commit, content.start, this.applied) + 1;
      const from = lowest + rng.below(Math.max(1, last + 2 - lowest));
      const newTerm = term + 1;
      void this.append({
        entries: this.#entries(from, 1 + rng.below(3), newTerm),
        hardState: { ...content.hardState, term: newTerm },
      });
    } else if (draw < 70) {
      void this.append({
        entries: [],
        hardState: withHardState() ?? { ...content.hardState, vote: rng.bits64() },
      });
    } else if (draw < 76) {
      await this.settle(this.append({ entries: [], hardState: { ...content.hardState, term } }));
    } else if (draw < 84) {
      this.applied = Math.max(this.applied, Math.min(this.durable.hardState.commit, last));
      this.cutTo = Math.max(this.cutTo, this.applied);
      if (this.applied > 0 && this.applied <= lastIndexOf(content)) await this.log!.cut(this.applied);
    } else if (draw < 87) {
      const index = last + 1 + rng.below(20);
      const snapshot = {
        index,
        term: term + 1,
        configuration: { voters: [1n, 22n], learners: [] },
        digest: new Uint8Array(8).fill(rng.below(256)),
      };
      await this.settle(
        this.append({ entries: [], snapshot, hardState: { term: term + 1, vote: 0n, commit: index } }),
      );
      if (rng.below(2) === 0) this.applied = index;
    } else {
      await ticks();
      if (rng.below(2) === 0) this.#completeSync();
    }
    if (rng.below(3) === 0) await ticks();
    if (rng.below(3) === 0) this.#completeSync();
    this.offerAgain();
  }

  /** Runs random steps until the power is cut, an error ends this process run, or the steps are done. */
  async live(steps: number): Promise<void> {
    try {
      if (this.log === undefined) await this.start();
      for (let i = 0; i < steps && !this.simulated.isCut; i++) await this.step();
    } catch (error) {
      // An InvariantError or a CheckFailed lets the test fail.
      if (!(error instanceof PowerCutError) && !(error instanceof LogFailedError)) throw error;
    }
    await ticks();
  }

  /** Ends this process run and begins the next one on the same disk. */
  async restart(): Promise<void> {
    this.log = undefined;
    this.#unpersisted = [];
    this.#full = false;
    this.#offering = false;
    this.simulated.restart();
    await ticks();
  }

  /** Ends the run without faults: all batches are acknowledged, and the log is closed, opened and compared again. */
  async finish(): Promise<void> {
    await this.start();
    await this.settle(this.append({ entries: this.#entries(lastIndexOf(this.content) + 1, 2, 1_000_000) }));
    await this.settle(this.log!.close());
    await this.restart();
    await this.start();
    await this.settle(this.log!.close());
  }
}

type Wrap = (disk: Disk) => Disk;
const sound: Wrap = (disk) => disk;

/** A planted fault: appends resolve before the sync is done. */
const answersEarly: Wrap = (disk) =>
  wrapSyncs(disk, (sync) => {
    sync().catch(() => {});
    return Promise.resolve();
  });

/** A planted fault: a failed sync counts as a good one. */
const swallowsErrors: Wrap = (disk) => wrapSyncs(disk, (sync) => sync().catch(() => {}));

/** A planted fault: directories are not synced (etcd issue 6368). */
const forgetsDirectories: Wrap = (disk) => ({
  ...wrapSyncs(disk, (sync) => sync()),
  syncDirectory: () => {},
  syncDirectoryLater: async () => {},
});

/** A planted fault: overlapping syncs share a handle, so only one of them learns of an error. */
const sharesHandles: Wrap = (disk) => ({
  ...wrapSyncs(disk, (sync) => sync()),
  open(path, mode) {
    const file = disk.open(path, mode);
    return { ...file, reopen: () => ({ ...file, close: () => {} }) };
  },
});

/** Syncs overlap if the seed is even. */
function makeDriver(seed: number, wrap: Wrap = sound): Driver {
  const rng = new SeededRng(seed);
  const simulated = new SimulatedDisk(rng.fork(1), { manualSync: true });
  const driver = new Driver(simulated, wrap(simulated), rng.fork(2), rng.fork(3));
  if (seed % 2 === 0) driver.overlap = new ConstantOverlap();
  return driver;
}

/** Cuts the power at the given operation, cuts it once more later, and ends without faults. */
async function cutAt(seed: number, operation: number, wrap?: Wrap): Promise<Driver> {
  const driver = makeDriver(seed, wrap);
  driver.simulated.cutPowerAfter(operation);
  await driver.live(60);
  await driver.restart();
  driver.simulated.cutPowerAfter(1 + driver.rng.below(60));
  await driver.live(40);
  if (!driver.simulated.isCut) driver.simulated.cutPower();
  await driver.restart();
  await driver.finish();
  return driver;
}

/** Several process runs with random power cuts, kills and sync errors. */
async function randomRun(seed: number, wrap?: Wrap): Promise<Driver> {
  const driver = makeDriver(seed, wrap);
  for (let life = 0; life < 5; life++) {
    const draw = driver.rng.below(4);
    if (draw < 2) driver.simulated.cutPowerAfter(1 + driver.rng.below(120));
    await driver.live(draw === 2 ? 10 : 30);
    if (draw === 2 && !driver.simulated.isCut) {
      driver.simulated.failSyncs(1);
      if (driver.log !== undefined) {
        try {
          for (let i = 0; i < 10; i++) await driver.step();
        } catch (error) {
          if (!(error instanceof LogFailedError)) throw error;
        }
      }
      driver.simulated.failSyncs(0);
    }
    // Otherwise only the process is killed, and the system's cache survives.
    if (draw === 3 && !driver.simulated.isCut) driver.simulated.cutPower();
    await driver.restart();
  }
  await driver.finish();
  return driver;
}

/** Several process runs on a disk that sometimes reports only at a sync that it is full. */
async function refusedRun(seed: number, wrap?: Wrap): Promise<Driver> {
  const driver = makeDriver(seed, wrap);
  const { simulated, rng } = driver;
  driver.hearsFirst = true;
  for (let life = 0; life < 4; life++) {
    if (rng.below(2) === 0) simulated.cutPowerAfter(1 + rng.below(200));
    for (let i = 0; i < 12 && !simulated.isCut; i++) {
      if (i > 0 && rng.below(2) === 0)
        simulated.failSyncs(1 + rng.below(3), rng.below(2) === 0 ? "ENOSPC" : "EDQUOT");
      await driver.live(1 + rng.below(8));
    }
    simulated.failSyncs(0);
    if (!simulated.isCut && rng.below(2) === 0) simulated.cutPower();
    await driver.restart();
  }
  await driver.finish();
  return driver;
}

async function firstFailure(
  run: (seed: number) => Promise<Driver>,
  seeds: number,
): Promise<string | undefined> {
  for (let seed = 1; seed <= seeds; seed++) {
    try {
      await run(seed);
    } catch (error) {
      return `seed ${seed}: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`;
    }
  }
  return undefined;
}

describe("[P1] power failures", () => {
  test("at every operation, and again later, lose nothing acknowledged and leave the log usable", async () => {
    const whole = makeDriver(42);
    await whole.live(60);
    const operations = whole.simulated.operations;
    expect(operations).toBeGreaterThan(60);
    let repairs = 0;
    for (let seed = 42; seed < 42 + seedsPerCut; seed++) {
      for (let operation = 1; operation <= operations; operation++) {
        try {
          repairs += (await cutAt(seed, operation)).repairs;
        } catch (error) {
          throw new Error(`seed ${seed}, power cut at operation ${operation}`, { cause: error });
        }
      }
    }
    expect(repairs).toBeGreaterThan(operations / 10);
  });

  test("random runs with power failures, kills and failed syncs lose nothing acknowledged", async () => {
    const seen = { lives: 0, repairs: 0, cuts: 0, snapshots: 0, compressions: 0, overtakings: 0 };
    const failure = await firstFailure(async (seed) => {
      const driver = await randomRun(seed);
      seen.lives += driver.lives;
      seen.repairs += driver.repairs;
      seen.overtakings += driver.overtakings;
      seen.cuts += driver.cuts;
      seen.compressions += driver.compressions;
      seen.snapshots += driver.snapshots;
      return driver;
    }, randomRuns);
    expect(failure).toBeUndefined();
    expect(seen.lives).toBeGreaterThan(randomRuns * 4);
    expect(seen.repairs).toBeGreaterThan(randomRuns / 4);
    expect(seen.compressions).toBeGreaterThan(randomRuns * 20);
    expect(seen.overtakings).toBeGreaterThan(randomRuns * 4);
    expect(seen.cuts).toBeGreaterThan(randomRuns / 4);
    expect(seen.snapshots).toBeGreaterThan(randomRuns / 4);
  });

  test("ENOSPC during a sync loses nothing, and the log recovers automatically", async () => {
    const seen = { refusals: 0, snapshots: 0 };
    const failure = await firstFailure(async (seed) => {
      const driver = await refusedRun(seed);
      seen.refusals += driver.refusals;
      seen.snapshots += driver.snapshots;
      return driver;
    }, randomRuns / 4);
    expect(failure).toBeUndefined();
    expect(seen.refusals).toBeGreaterThan(randomRuns);
    expect(seen.snapshots).toBeGreaterThan(randomRuns / 32);
  });

  test("a build that acknowledges before the sync is caught", async () => {
    const failure = await firstFailure((seed) => randomRun(seed, answersEarly), 50);
    expect(failure).toMatch(/seed \d+: CheckFailed: .*(no prefix|does not start|is gone)/);
  });

  test("a build that swallows a sync error is caught", async () => {
    const failure = await firstFailure((seed) => randomRun(seed, swallowsErrors), 200);
    expect(failure).toMatch(/seed \d+: CheckFailed: .*(no prefix|does not start|is gone)/);
  });
});

test("a build that does not sync directories is caught", async () => {
  const failure = await firstFailure((seed) => randomRun(seed, forgetsDirectories), 100);
  expect(failure).toMatch(/seed \d+: CheckFailed: .*(no prefix|does not start|is gone)/);
});

describe("failed syncs", () => {
  test("reject pending and later appends, and are not retried", async () => {
    const driver = makeDriver(1);
    await driver.start();
    const { simulated } = driver;
    const before = simulated.operations;
    simulated.failSyncs(1);
    const first = driver.append({
      entries: [{ index: 1, term: 1, kind: "command", data: new Uint8Array(3) }],
    });
    await ticks();
    const second = driver.append({
      entries: [{ index: 2, term: 1, kind: "command", data: new Uint8Array(3) }],
    });
    simulated.completeSync();
    await expect(first).rejects.toThrow(LogFailedError);
    await expect(second).rejects.toThrow(LogFailedError);
    await ticks();
    await expect(driver.log!.append({ entries: [] })).rejects.toThrow(LogFailedError);
    await expect(driver.log!.cut(0)).rejects.toThrow(LogFailedError);
    await driver.log!.close();
    // One write and one sync. There must be no second attempt, and no marker that calls the bytes synced.
    expect(simulated.operations - before).toBe(2);
  });

  test("an append resolves only when its sync is done", async () => {
    const driver = makeDriver(3);
    await driver.start();
    let done = false;
    const wait = driver.append({
      entries: [{ index: 1, term: 1, kind: "command", data: new Uint8Array(3) }],
    });
    void wait.then(() => (done = true));
    for (let i = 0; i < 10; i++) await ticks();
    expect(done).toBe(false);
    expect(driver.simulated.runningSyncs).toBe(1);
    driver.simulated.completeSync();
    await wait;
  });
});

describe("overlapping syncs", () => {
  /** Appends `count` batches in separate turns, and completes no sync. */
  async function syncing(count: number, wrap?: Wrap, seed = 2): Promise<Driver> {
    const driver = makeDriver(seed, wrap);
    await driver.start();
    for (let index = 1; index <= count; index++) {
      void driver.append({ entries: [{ index, term: 1, kind: "command", data: new Uint8Array(3) }] });
      await ticks();
    }
    return driver;
  }

  async function complete({ simulated }: Driver, at: number): Promise<void> {
    expect(simulated.completeSync(at)).toBe(true);
    await ticks();
  }

  test("are limited in number, and are not used on a fast disk", async () => {
    expect((await syncing(8)).simulated.runningSyncs).toBe(syncsMax);
    expect((await syncing(8, sound, 7)).simulated.runningSyncs).toBe(1);
  });

  test("acknowledge a batch when its own and all earlier syncs are done", async () => {
    const driver = await syncing(3);
    await complete(driver, 1);
    expect(driver.acknowledged).toBe(0);
    await complete(driver, 0);
    expect(driver.acknowledged).toBe(2);
  });

  test("leave an unsynced end, whichever of their frames survive", async () => {
    for (let kept = 0; kept < 16; kept++) {
      const driver = await syncing(4);
      await complete(driver, 0);
      driver.simulated.cutPower();
      // Three frames and a marker are unsynced.
      let write = 0;
      driver.simulated.restart(() => ((kept >> write++) & 1 ? "kept" : "dropped"));
      expect(write).toBe(4);
      await driver.restart();
      await driver.finish();
    }
  });

  test("do not hide damage to an acknowledged frame", async () => {
    const driver = await syncing(3);
    const { simulated: disk } = driver;
    const { path } = driver.log!.files[0]!;
    await complete(driver, 0);
    await driver.restart();
    disk.flipBit(path, Buffer.from(disk.content(path)).indexOf("KLOG", 1) + 70, 0);
    const opening = openLog({ directory, disk, segmentBytes, tailBytesMax: 0, appliedIndex: 0 });
    await expect(driver.settle(opening)).rejects.toThrow(LogDamagedError);
  });

  test.each([0, 1, 2])("are all undone if sync %d finds the disk full", async (at) => {
    const driver = await syncing(3);
    driver.simulated.failSyncs(1, "ENOSPC");
    for (const next of [at, 0, 0]) await complete(driver, next);
    expect([driver.refusals, driver.log!.lastIndex]).toEqual([3, 0]);
    await driver.settle(driver.append({ entries: [] }));
    driver.simulated.cutPower();
    await driver.restart();
    await driver.start();
    expect(driver.log!.lastIndex).toBe(3);
  });

  test("end before a later write is refused", async () => {
    const driver = await syncing(1);
    driver.log!.files[0]!.file.write = () => {
      throw Object.assign(new Error("no space"), { code: "ENOSPC" });
    };
    void driver.append({ entries: [], hardState: { term: 2, vote: 0n, commit: 0 } });
    await ticks();
    expect(driver.refusals).toBe(0);
    await complete(driver, 0);
    expect([driver.acknowledged, driver.refusals]).toEqual([1, 1]);
  });

  test("each learn of a write error, and a build in which they share a handle is caught", async () => {
    async function run(wrap: Wrap): Promise<void> {
      // The second sync gets the error, but its thread is slow to report that.
      const isLate = () => new Promise<void>(() => {});
      const driver = await syncing(2, (disk) => wrapSyncs(wrap(disk), (sync) => sync().catch(isLate)));
      driver.simulated.failSyncs(1);
      await complete(driver, 1);
      await complete(driver, 0);
      driver.simulated.cutPower();
      await driver.restart();
      await driver.finish();
    }
    await run(sound);
    await expect(run(sharesHandles)).rejects.toThrow(CheckFailed);
  });
});

test("appends do not wait for the preparation of the next segment", async () => {
  const simulated = new SimulatedDisk(new SeededRng(1));
  const disk = {
    ...wrapSyncs(simulated, (sync) => sync()),
    syncDirectoryLater: () => new Promise<void>(() => {}),
  };
  const log = await createLog({ directory, disk, identity, segmentBytes });
  await log.append({
    entries: [{ index: 1, term: 1, kind: "command", data: new Uint8Array(segmentBytes / 2) }],
  });
  expect(simulated.list(directory)).toHaveLength(2);
  const appended = log.append({ entries: [], hardState: { term: 2, vote: 0n, commit: 1 } });
  await ticks();
  expect(Bun.peek.status(appended)).toBe("fulfilled");
});

describe("a full disk", () => {
  const data = new Uint8Array(100).fill(1);
  const batchAt = (index: number): LogBatch => ({
    entries: [{ index, term: 1, kind: "command", data }],
    hardState: { term: 1, vote: 3n, commit: index - 1 },
  });

  test("rejects batches with a clear error at any point, and the log resumes once space is freed", async () => {
    let refused = 0;
    let warned = 0;
    for (let budget = segmentBytes; budget < 6 * segmentBytes; budget += 96) {
      const simulated = new SimulatedDisk(new SeededRng(budget), { budgetBytes: budget });
      const observer = { preparationFailed: () => warned++ };
      const log = await createLog({ directory, disk: simulated, identity, segmentBytes, observer });
      for (let index = 1; index <= 60; index++) {
        try {
          await log.append(batchAt(index));
        } catch (error) {
          expect(error).toBeInstanceOf(LogFullError);
          refused++;
          expect(log.lastIndex).toBe(index - 1);
          // A batch that depends on the refused one is refused too, and is not taken for a bug.
          await expect(log.append(batchAt(index + 1))).rejects.toThrow(LogFullError);
          expect(log.read(1, index, 1e9)).toHaveLength(index - 1);
          simulated.budgetBytes += 100_000;
          await log.append(batchAt(index));
        }
      }
      simulated.cutPower();
      simulated.restart();
      const { recovered } = await openLog({
        directory,
        disk: simulated,
        segmentBytes,
        tailBytesMax: 1e6,
        appliedIndex: 60,
      });
      expect(recovered.lastIndex).toBe(60);
      expect(recovered.tail.map(({ index }) => index)).toEqual(Array.from({ length: 60 }, (_, i) => i + 1));
    }
    expect(refused).toBeGreaterThan(30);
    expect(warned).toBeGreaterThan(30);
  });

  test("detected only at a sync causes the batch to be rewritten to a new segment", async () => {
    const simulated = new SimulatedDisk(new SeededRng(4));
    const log = await createLog({ directory, disk: simulated, identity, segmentBytes });
    await log.append(batchAt(1));
    const before = simulated.list(directory);
    for (const code of ["ENOSPC", "EDQUOT"] as const) {
      // The second failure happens in the new segment.
      simulated.failSyncs(code === "ENOSPC" ? 1 : 2, code);
      const index = log.lastIndex + 1;
      await expect(log.append(batchAt(index))).rejects.toThrow(LogFullError);
      expect(log.lastIndex).toBe(index - 1);
      simulated.failSyncs(0);
      await log.append(batchAt(index));
    }
    expect(simulated.list(directory)).toHaveLength(before.length + 2);
    expect(log.read(1, 4, 1e9).map(({ index }) => index)).toEqual([1, 2, 3]);
  });

  test("or descriptor exhaustion rejects batches that need a new file, and defers truncation", async () => {
    const simulated = new SimulatedDisk(new SeededRng(6));
    let descriptors = Number.POSITIVE_INFINITY;
    const open = <Answer>(work: () => Answer): Answer => {
      if (descriptors > 0) return work();
      throw Object.assign(new Error("EMFILE: too many open files"), { code: "EMFILE", syscall: "open" });
    };
    const disk: Disk = {
      ...wrapSyncs(simulated, (sync) => sync()),
      open: (path, mode) => open(() => simulated.open(path, mode)),
      syncDirectoryLater: async (path) => open(() => simulated.syncDirectory(path)),
    };
    const log = await createLog({ directory, disk, identity, segmentBytes });
    for (let index = 1; index <= 60; index++) await log.append(batchAt(index));
    const files = simulated.list(directory).length;
    descriptors = 0;
    await log.cut(40);
    let refusal: unknown;
    for (let index = 61; refusal === undefined; index++) {
      refusal = await log.append(batchAt(index)).then(
        () => undefined,
        (error: unknown) => error,
      );
    }
    expect(refusal).toBeInstanceOf(LogFullError);
    expect(String(refusal)).toContain("EMFILE");
    descriptors = 1;
    await log.append(batchAt(log.lastIndex + 1));
    await log.cut(41);
    expect(simulated.list(directory).length).toBeLessThan(files - 1);
    const { lastIndex } = log;
    await log.close();
    const options = { directory, disk, segmentBytes, tailBytesMax: 1e6, appliedIndex: 41 };
    expect((await openLog(options)).recovered.lastIndex).toBe(lastIndex);
  });

  test("does not block startup with an unsynced tail, as long as that tail fits", async () => {
    const simulated = new SimulatedDisk(new SeededRng(8), { manualSync: true });
    const driver = new Driver(simulated, simulated, new SeededRng(9));
    await driver.start();
    void driver.append(batchAt(1));
    await ticks();
    simulated.restart();
    await ticks();
    simulated.budgetBytes = segmentBytes + 1024;
    await driver.start();
    expect(driver.log!.lastIndex).toBe(1);
    await driver.settle(driver.log!.close());
  });

  test("leaves enough space for the startup records of several restarts", async () => {
    const large = 1024 ** 2;
    const simulated = new SimulatedDisk(new SeededRng(3), { budgetBytes: large + 4096 });
    let log = await createLog({ directory, disk: simulated, identity, segmentBytes: large });
    for (let life = 1; life <= 6; life++) {
      // Each start writes the vote and the first entry of the new term.
      const index = log.lastIndex + 1;
      await log.append({
        entries: [{ index, term: life, kind: "command", data }],
        hardState: { term: life, vote: 3n, commit: index - 1 },
      });
      const fill = async (): Promise<never> => {
        for (;;) {
          const next = { index: log.lastIndex + 1, term: life, kind: "command", data } as const;
          await log.append({ entries: [next] });
        }
      };
      await expect(fill()).rejects.toThrow(LogFullError);
      const { lastIndex } = log;
      simulated.restart();
      const options = { directory, disk: simulated, segmentBytes: large, tailBytesMax: 1e6 };
      const opened = await openLog({ ...options, appliedIndex: 0 });
      log = opened.log;
      expect(log.lastIndex).toBe(lastIndex);
    }
  });

  test("leaves no partial files during log creation, and a later start creates the log", async () => {
    const simulated = new SimulatedDisk(new SeededRng(5), { budgetBytes: 100 });
    await expect(createLog({ directory, disk: simulated, identity, segmentBytes })).rejects.toThrow(
      LogFullError,
    );
    expect(logExists(directory, simulated)).toBe(false);
    simulated.budgetBytes = 1e6;
    await createLog({ directory, disk: simulated, identity, segmentBytes });
    expect(logExists(directory, simulated)).toBe(true);
  });
});
