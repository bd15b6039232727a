import { expect, test } from "bun:test";
import { ApplyBacklogTime, Trace, waitIn } from "./trace";

const none = { receive: 0, consensus: 0, queue: 0, execute: 0, respond: 0 };

function newRequest() {
  const clock = { nowMs: 1_000 };
  return { clock, trace: new Trace(1_000, () => clock.nowMs) };
}

test("stage times add up, and a failed request's time goes to the stage where it failed", () => {
  const trace = new Trace(1_000);
  trace.proposed(1_001);
  expect(trace.stages(7_000)).toEqual({ ...none, receive: 1, consensus: 6_999 });
  trace.applied(1_100, 5);
  expect(trace.stages(107)).toEqual({ receive: 1, consensus: 99, queue: 0, execute: 5, respond: 2 });
});

test("a request that enters no stage has only executed", () => {
  expect(new Trace(1_000).stages(30)).toEqual({ ...none, execute: 30 });
});

test("the stages of a request with several writes are summed", () => {
  const trace = new Trace(1_000);
  trace.proposed(1_001);
  trace.applied(1_101, 2);
  trace.proposed(1_104);
  trace.applied(1_124, 2);
  expect(trace.stages(130)).toEqual({ receive: 1, consensus: 120, queue: 0, execute: 5, respond: 4 });
});

test("the part of consensus in which earlier entries wait to be applied counts as queue", () => {
  const backlog = new ApplyBacklogTime();
  backlog.start(900);
  const trace = new Trace(1_000);
  trace.proposed(1_000);
  trace.waitsBehind(backlog);
  expect(trace.stages(30)).toEqual({ ...none, queue: 30 });
  backlog.stop(1_040);
  trace.applied(1_050, 5);
  backlog.start(1_050);
  expect(trace.stages(55)).toEqual({ ...none, queue: 40, consensus: 10, execute: 5 });
});

test("a wait counts in its stage, and the time after it as execution", async () => {
  const request = newRequest();
  request.clock.nowMs = 1_002;
  const { promise, resolve } = Promise.withResolvers();
  const waiting = waitIn("queue", request, promise);
  request.clock.nowMs = 1_050;
  resolve("done");
  expect(await waiting).toBe("done");
  expect(request.trace.stages(60)).toEqual({ ...none, receive: 2, queue: 48, execute: 10 });
});

test("a request stays in the stage of a wait that fails", async () => {
  const request = newRequest();
  await expect(waitIn("consensus", request, Promise.reject(new Error("no leader")))).rejects.toThrow(
    "no leader",
  );
  expect(request.trace.stages(60)).toEqual({ ...none, consensus: 60 });
});

test("waits for a slow client are not blamed on the member, whether or not the duration includes them", async () => {
  const request = newRequest();
  request.trace.worked(1_000, 10, 1);
  request.clock.nowMs = 1_010;
  const waiting = waitIn("respond", request, Promise.resolve());
  request.clock.nowMs = 6_010;
  await waiting;
  request.trace.worked(6_010, 10, 1);
  expect(request.trace.stages(5_021)).toEqual({ ...none, execute: 20, respond: 5_001 });
  expect(request.trace.stages(21)).toEqual({ ...none, execute: 20, respond: 1 });
});

test("entering a stage reads the clock only if the request is sampled", () => {
  const [plain, sampled] = [newRequest(), newRequest()];
  sampled.trace.sample = {
    traceId: "1".repeat(32),
    parentSpanId: undefined,
    traceState: "",
    isForced: false,
  };
  for (const request of [plain, sampled]) {
    request.clock.nowMs = 1_003;
    request.trace.enter("consensus");
  }
  expect(plain.trace.stages(10)).toEqual({ ...none, consensus: 10 });
  expect(sampled.trace.stages(10)).toEqual({ ...none, receive: 3, consensus: 7 });
});
