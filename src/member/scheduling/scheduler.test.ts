/** The scheduler in front of a model of the write pipeline, on virtual time. */
import { describe, expect, test } from "bun:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { VirtualClock } from "../../../test/sim/clock";
import { Cancelable } from "../../api/cancelable";
import { refuse } from "../../base/errors";
import { Trace } from "../../base/trace";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import type { ApplyResult } from "../../state/results";
import { Scheduler } from "./scheduler";

interface Setup {
  readonly isEnabled?: boolean;
  /** The time of a write in an empty pipeline. Each write also occupies the pipeline for 0.1 ms. */
  readonly baseMs?: number;
  /** The share of the time that the event loop waits for a processor. */
  readonly waitingShare?: number;
  readonly weights?: Readonly<Record<string, number>>;
}

const requestTimeoutMs = 1_700;
const value = new Uint8Array(4_096);
const done: ApplyResult = { kind: "put", revision: 1, version: 1, previous: undefined };

function callOf(user: string, key: string, port = 1) {
  const trace = new Trace(0);
  trace.touches({ key: Buffer.from(key) });
  return Object.assign(new Cancelable(), { caller: { user }, remote: `${user}${key}:${port}`, trace });
}

type Operation = NonNullable<MessageInitShape<typeof CommandSchema>["operation"]>;
const putOf = (key: string, content = value): Operation => ({
  case: "put",
  value: { key: Buffer.from(key), value: content },
});

function stage({ isEnabled = true, baseMs = 2, waitingShare = 0, weights = {} }: Setup = {}) {
  const clock = Object.assign(new VirtualClock(), {
    processorWaitMs: (): number => clock.monotonicMs() * waitingShare,
  });
  const pipeline = { freeAtMs: 0, proposed: 0, isHung: false, isStopping: false };
  const scheduler = new Scheduler({
    isEnabled,
    costFactor: 1,
    requestTimeoutMs,
    clock,
    logTimeMs: () => clock.wallMs(),
    weightOf: (user) => weights[user] ?? 1,
    isStopping: () => pipeline.isStopping,
  });
  function every(intervalMs: number, work: () => void): void {
    clock.after(intervalMs, () => {
      work();
      every(intervalMs, work);
    });
  }
  every(100, () => scheduler.tick());

  function writer(
    user: string,
    key: string,
    { call = callOf(user, key), operation = putOf(key) } = {},
  ): () => Promise<ApplyResult> {
    const command = create(CommandSchema, { user, operation });
    const propose = (): Promise<ApplyResult> => {
      if (pipeline.isStopping) throw refuse("stopped");
      pipeline.proposed++;
      pipeline.freeAtMs = Math.max(pipeline.freeAtMs, clock.monotonicMs()) + 0.1;
      return new Promise((resolve) => {
        if (pipeline.isHung) return;
        clock.after(pipeline.freeAtMs + baseMs - clock.monotonicMs(), () => {
          scheduler.noticeApplied(command, true);
          resolve(done);
        });
      });
    };
    return () => (scheduler.schedulesWrites ? scheduler.write(command.operation, call, propose) : propose());
  }

  /** Records the latencies of `request`. It repeats at an interval, or with a number of requests in flight. */
  function load(request: () => Promise<unknown>, pace: { intervalMs: number } | { inFlight: number }) {
    const seen = { latenciesMs: [] as number[], errors: 0 };
    const send = (): void => {
      const sinceMs = clock.monotonicMs();
      request().then(
        () => {
          seen.latenciesMs.push(clock.monotonicMs() - sinceMs);
          if ("inFlight" in pace) send();
        },
        () => seen.errors++,
      );
    };
    if ("inFlight" in pace) for (let i = 0; i < pace.inFlight; i++) send();
    else every(pace.intervalMs, send);
    return seen;
  }

  /** Lets the loads settle, and then records them for a second. */
  function measure(...loads: { latenciesMs: number[] }[]): void {
    clock.run(2_500);
    for (const one of loads) one.latenciesMs = [];
    clock.run(1_000);
  }
  return { clock, scheduler, pipeline, writer, load, measure };
}

/** Makes the member contended. */
function contend(staged: ReturnType<typeof stage>) {
  for (const user of "ababab") staged.scheduler.noticeRead(callOf(user, "/x/"), false);
  return staged;
}

function flooded(setup: Setup = {}, inFlight = 1_000) {
  const staged = stage(setup);
  const flood = staged.load(staged.writer("api", "/registry/events/a"), { inFlight });
  const light = staged.load(staged.writer("api", "/registry/leases/a"), { intervalMs: 97 });
  staged.measure(flood, light);
  return { ...staged, flood, rate: flood.latenciesMs.length, lightMs: Math.max(...light.latenciesMs) };
}

describe("writes", () => {
  test("a flood delays another prefix of the same user only if scheduling is off, and keeps its throughput", () => {
    expect(flooded({ isEnabled: false }).lightMs).toBeGreaterThan(90);
    const { lightMs, rate, scheduler } = flooded();
    expect(lightMs).toBeLessThan(20);
    expect(rate).toBeGreaterThan(9_000);
    expect(scheduler.delays.recent()).toMatchObject([
      { user: "api", prefix: "/registry/events/", kind: "write" },
    ]);
  });

  test("the wait of a write for its turn counts as the stage queue", () => {
    const { clock, writer } = flooded();
    const call = Object.assign(callOf("api", "/registry/events/a"), {
      trace: new Trace(clock.monotonicMs()),
    });
    void writer("api", "/registry/events/a", { call })();
    expect(call.trace.stages(50).queue).toBe(50);
  });

  test("the window adapts to a slow disk", () => {
    const { lightMs, rate } = flooded({ baseMs: 15 });
    expect(lightMs).toBeLessThan(40);
    expect(rate).toBeGreaterThan(7_000);
  });

  test("a single flow is never queued, and neither are several that do not saturate the member", () => {
    const alone = stage();
    alone.measure(alone.load(alone.writer("a", "/x/"), { inFlight: 1_000 }));
    expect(alone.scheduler.schedulesWrites).toBe(false);
    const { scheduler, writer, load, measure } = stage({ waitingShare: 0.5 });
    const loads = ["a", "b", "c"].map((user) => load(writer(user, "/x/"), { intervalMs: 3 }));
    measure(...loads);
    expect(scheduler.isContended).toBe(true);
    expect(Math.max(...loads.flatMap(({ latenciesMs }) => latenciesMs))).toBeLessThan(2.4);
  });

  test("a brief stall of the disk does not make the writes of equal clients queue", () => {
    const { scheduler, pipeline, clock, writer, load } = stage({ baseMs: 20 });
    for (const user of "abc") load(writer(user, "/x/"), { inFlight: 40 });
    clock.run(500);
    pipeline.freeAtMs += 200;
    clock.run(500);
    expect(scheduler.delays.recent()).toEqual([]);
  });

  test("heavy flows share the throughput by weight, whatever they have in flight", () => {
    const { writer, load, measure } = stage({ weights: { b: 3 } });
    const [a, b] = [
      load(writer("a", "/x/"), { inFlight: 2_000 }),
      load(writer("b", "/x/"), { inFlight: 1_000 }),
    ];
    measure(a, b);
    expect(b.latenciesMs.length / a.latenciesMs.length).toBeCloseTo(3, 0);
    expect(a.latenciesMs.length + b.latenciesMs.length).toBeGreaterThan(9_900);
  });

  test("a flood is paused when CPU is scarce, but never until it times out; a bulk load is not paused", () => {
    const braked = flooded({ waitingShare: 0.5 }, 300);
    expect(braked.rate).toBeLessThan(1_000);
    expect(braked.lightMs).toBeLessThan(5);
    expect(Math.max(...flooded({ waitingShare: 0.5 }, 3_000).flood.latenciesMs)).toBeLessThan(1_500);
    expect(flooded({ waitingShare: 0.5 }, 8).rate).toBeGreaterThan(3_500);
  });

  test("revocations, compactions, logins, quota changes and internal writes bypass a backlog", () => {
    const { scheduler, clock } = flooded();
    const cases = [
      "leaseRevoke",
      "compaction",
      "auth",
      "record",
      "setup",
      "alarm",
      "updateMember",
      "put",
    ] as const;
    for (const name of cases) {
      const { operation } = create(CommandSchema, { operation: { case: name, value: {} } });
      const caller = { user: "api", kind: name === "put" ? "member" : "user" };
      const proposed = Promise.resolve(done);
      expect(scheduler.write(operation, { caller }, () => proposed)).toBe(proposed);
      clock.run(1);
    }
  });

  test("if nothing commits, waiting writes are proposed, so that they time out as usual", () => {
    const { scheduler, pipeline, clock } = flooded();
    pipeline.isHung = true;
    clock.run(300);
    expect(scheduler.stats.waitingWrites).toBeGreaterThan(500);
    clock.run(500);
    expect(scheduler.stats.waitingWrites).toBe(0);
  });

  test("large writes to a distant leader are not limited to one at a time", () => {
    const { writer, load, measure, clock } = stage({ baseMs: 80 });
    const loads = ["/a/", "/b/"].map((key) =>
      load(writer("api", key, { operation: putOf(key, new Uint8Array(200_000)) }), { inFlight: 50 }),
    );
    clock.run(3_000);
    measure(...loads);
    expect(Math.max(...loads.flatMap(({ latenciesMs }) => latenciesMs))).toBeLessThan(200);
  });

  test("pauses end before a flood times out, also if each of its writes has a prefix of its own", () => {
    const { writer, load, clock } = stage({ waitingShare: 0.5, baseMs: 15 });
    const [call, content] = [callOf("noisy", "/"), new Uint8Array(200_000)];
    load(writer("tenant", "/x/"), { intervalMs: 97 });
    const loads = Array.from({ length: 250 }, (_, at) =>
      load(writer("noisy", "/", { call, operation: putOf(`/${at}/`, content) }), { inFlight: 1 }),
    );
    clock.run(12_000);
    expect(Math.max(...loads.flatMap(({ latenciesMs }) => latenciesMs))).toBeLessThan(1_500);
  });

  test("a write whose client gives up while it waits is not proposed", () => {
    const { writer, pipeline, clock } = contend(stage());
    const call = callOf("impatient", "/x/");
    const write = writer("impatient", "/x/", { call });
    const outcomes = Promise.allSettled(Array.from({ length: 1_000 }, write));
    const started = pipeline.proposed;
    call.cancel();
    const refused = clock.settle(outcomes).filter(({ status }) => status === "rejected");
    expect(started).toBeLessThan(1_000);
    expect([pipeline.proposed, refused.length]).toEqual([started, 1_000 - started]);
  });

  test("a write queued for the whole request timeout is rejected and never proposed", () => {
    const { writer, load, pipeline, clock, scheduler } = contend(stage());
    const outcomes = Promise.allSettled(Array.from({ length: 25_000 }, writer("noisy", "/x/")));
    const tenant = load(writer("tenant", "/y/"), { intervalMs: 97 });
    clock.run(requestTimeoutMs + 150);
    expect(scheduler.stats.waitingWrites).toBe(0);
    const refused = clock.settle(outcomes).filter((outcome) => outcome.status === "rejected");
    expect(refused[0]?.reason).toEqual(refuse("requestTooManyRequests"));
    expect(Math.abs(pipeline.proposed - tenant.latenciesMs.length - (25_000 - refused.length))).toBeLessThan(
      2,
    );
    expect(tenant.errors).toBe(0);
  });

  test("a write that reaches the timeout only because it was overtaken is still proposed", () => {
    const { writer, load, clock } = contend(stage({ weights: { favoured: 100 } }));
    load(writer("favoured", "/y/"), { inFlight: 2_000 });
    const overtaken = load(writer("plain", "/x/"), { inFlight: 1_000 });
    clock.run(requestTimeoutMs + 400);
    expect(overtaken.errors).toBe(0);
    expect(overtaken.latenciesMs.length).toBeGreaterThanOrEqual(1_000);
  });

  const [key, large] = [Buffer.from("/x/"), new Uint8Array(1024 ** 2)];
  const inner = { compare: [{ key, rangeEnd: large }] };
  test.each<[string, Operation]>([
    ["a delete", { case: "deleteRange", value: { key, rangeEnd: large } }],
    [
      "a comparison",
      { case: "txn", value: { compare: [{ key, targetUnion: { case: "value", value: large } }] } },
    ],
    [
      "a nested transaction",
      { case: "txn", value: { failure: [{ request: { case: "requestTxn", value: inner } }] } },
    ],
  ])("the bytes of %s are charged, although it stores nothing", (_, operation) => {
    const { writer, pipeline } = contend(stage());
    const write = writer("noisy", "/x/", { operation });
    expect(() => Array.from({ length: 300 }, write)).toThrow("too many requests");
    expect(pipeline.proposed).toBeLessThan(10);
  });

  test("a caller's large writes under many prefixes leave a reserve for light callers", () => {
    const { writer, pipeline } = contend(stage());
    const content = new Uint8Array(1024 ** 2);
    for (let at = 0; at < 50; at++)
      void writer("noisy", `/${at}/`, { operation: putOf(`/${at}/`, content) })();
    const before = pipeline.proposed;
    void writer("tenant", "/x/")();
    expect(pipeline.proposed).toBe(before + 1);
  });

  test("a shutdown rejects queued writes", () => {
    const { scheduler, pipeline, clock, flood } = flooded();
    const { waitingWrites } = scheduler.stats;
    pipeline.isStopping = pipeline.isHung = true;
    scheduler.stop();
    clock.run(0.001);
    expect([flood.errors, scheduler.stats.waitingWrites]).toEqual([waitingWrites, 0]);
  });
});

describe("reads", () => {
  test("a light read overtakes the backlog of expensive ones", () => {
    const staged = stage();
    const { scheduler, clock } = staged;
    contend(staged);
    const order: string[] = [];
    const read = (user: string, bytes: number): void => {
      const call = callOf(user, "/x/");
      const run = () => {
        order.push(user);
        scheduler.didRead(1, bytes);
      };
      if (scheduler.delaysRead(call, false)) void scheduler.read(call, run);
      else run();
    };
    for (let i = 0; i < 200; i++) read("noisy", 1_000_000);
    read("light", 100);
    clock.run(10);
    expect(order).toHaveLength(201);
    expect(order.indexOf("light")).toBeLessThan(13);
  });

  test("fifty lists of one caller get as many slices as one list of another", () => {
    const { scheduler, load, clock } = stage();
    const many = load(() => scheduler.nextSlice(callOf("a", "/x/"), 4), { inFlight: 50 });
    const one = load(() => scheduler.nextSlice(callOf("b", "/x/"), 4), { inFlight: 1 });
    while (many.latenciesMs.length < 200) clock.step(Infinity);
    expect(Math.abs(one.latenciesMs.length - 200)).toBeLessThan(3);
  });

  /** The brake's factor beside a light writer, while CPU is scarce and `request` is repeated. */
  function brakeFactor(inFlight: number, request: (scheduler: Scheduler) => Promise<void>): number {
    const { scheduler, writer, load, measure } = contend(stage({ waitingShare: 0.5 }));
    load(writer("tenant", "/y/"), { intervalMs: 7 });
    load(() => request(scheduler), { inFlight });
    measure();
    return scheduler.stats.pauseFactor;
  }

  test("the brake pauses a flood of lists or watches, but not a lone one", () => {
    const call = callOf("noisy", "/x/");
    const slice = (scheduler: Scheduler) => {
      scheduler.noticeRead(call, false);
      return scheduler.nextSlice(call, 4);
    };
    const catchUp = (watchers: number) => (scheduler: Scheduler) =>
      new Promise<void>((resolve) =>
        scheduler.catchUp(call, Buffer.from("/x/"), watchers, () => resolve(scheduler.didSlice(4, 0))),
      );
    expect([brakeFactor(2, slice), brakeFactor(1, catchUp(1))]).toEqual([0, 0]);
    expect([brakeFactor(8, slice), brakeFactor(8, catchUp(1)), brakeFactor(1, catchUp(100))]).toEqual([
      6, 6, 6,
    ]);
  });

  test("a gate keeps slots for other prefixes and callers, and its full queue refuses only the flow that fills it", () => {
    const staged = stage();
    contend(staged);
    const gate = staged.scheduler.gate(4, 3, { reserves: true });
    const events: string[] = [];
    const pass = (user: string, key: string) => {
      const call = callOf(user, key);
      gate
        .pass(() => new Promise(() => events.push(user + key)), call)
        .catch((error: { refusal: string }) => events.push(error.refusal));
      staged.clock.run(1);
      return call;
    };
    for (let i = 0; i < 6; i++) pass("a", "/x/");
    pass("a", "/y/");
    const waiting = pass("a", "/z/");
    pass("b", "/x/");
    waiting.cancel();
    staged.clock.run(1);
    expect(events).toEqual(["a/x/", "a/x/", "overloaded", "a/y/", "b/x/", "canceled"]);
    expect(gate.waiting).toBe(3);
  });
});
