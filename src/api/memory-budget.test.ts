import { afterEach, beforeEach, expect, jest, test } from "bun:test";
import * as fc from "fast-check";
import { unauthenticated } from "./caller";
import type { Problem } from "./http/problem";
import { type ClientConnection, type Holder, MemoryBudget, type Reservation } from "./memory-budget";

const mebibyte = 1024 ** 2;
const client = (host: number, connection?: ClientConnection) => ({
  caller: unauthenticated(undefined),
  remote: `10.0.0.${host}:1`,
  connection,
});

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

async function settle() {
  for (let i = 0; i < 5; i++) await Promise.resolve();
}

/** Its `memory` or `error` is set once it has been served. */
interface Asked {
  memory?: Reservation;
  error?: Problem;
  cancel?: () => void;
}

function ask(budget: MemoryBudget, holder: Holder, mebibytes: number) {
  const request: Asked = {};
  budget
    .reserve(holder, mebibytes * mebibyte, (cancel) => (request.cancel = cancel))
    .then(
      (memory) => (request.memory = memory),
      (error) => (request.error = error),
    );
  return request;
}

const askMany = (budget: MemoryBudget, holder: Holder, mebibytes: number, length: number) =>
  Array.from({ length }, () => ask(budget, holder, mebibytes));
const running = (requests: (Asked | undefined)[]) =>
  requests.filter((one) => one?.memory !== undefined).length;

function connection(waitsForClient: boolean) {
  return {
    waitsForClient,
    transferredBytes: 0,
    isClosed: false,
    close() {
      this.isClosed = true;
    },
  };
}

test("requests that do not fit wait, and start in their order", async () => {
  const budget = new MemoryBudget(128 * mebibyte);
  const requests = askMany(budget, client(1), 16, 10);
  await settle();
  expect(running(requests)).toBe(8);
  requests[3]!.memory!.release();
  requests[3]!.memory!.release();
  await settle();
  expect([running([requests[8]]), running([requests[9]])]).toEqual([1, 0]);
});

test("requests that exceed the budget run one at a time", async () => {
  const budget = new MemoryBudget(128 * mebibyte);
  const requests = [ask(budget, client(1), 500), ask(budget, client(2), 500)];
  await settle();
  expect(running(requests)).toBe(1);
  requests[0]!.memory!.release();
  await settle();
  expect(running(requests)).toBe(2);
});

test("a client's queue delays neither its smaller requests nor a light client", async () => {
  const budget = new MemoryBudget(128 * mebibyte);
  askMany(budget, client(1), 16, 100);
  const others = [ask(budget, client(1), 1), ask(budget, client(2), 16)];
  await settle();
  expect(running(others)).toBe(2);
});

test("smaller requests do not starve a large one", async () => {
  const budget = new MemoryBudget(128 * mebibyte);
  const first = askMany(budget, client(1), 16, 8);
  const large = ask(budget, client(1), 96);
  const later = askMany(budget, client(1), 16, 100);
  await settle();
  for (const { memory } of first.slice(0, 6)) memory!.release();
  await settle();
  expect([running([large]), running(later)]).toEqual([1, 0]);
});

test("a full queue refuses at once, but not another client", async () => {
  const budget = new MemoryBudget(128 * mebibyte, { queueBytesMax: 16 * 64 * 1024, waitSecondsMax: 60 });
  const requests = askMany(budget, client(1), 96, 18);
  const other = ask(budget, client(2), 96);
  await settle();
  expect(requests.map(({ error }) => error?.status)).toEqual([...Array(17).fill(undefined), 429]);
  expect(requests[17]!.error!.details.fix).toContain("raise the member's memory limit");
  expect(other.error).toBeUndefined();
});

test("the start of a waiting request's body counts towards the queue", async () => {
  const budget = new MemoryBudget(128 * mebibyte, { queueBytesMax: 5 * mebibyte, waitSecondsMax: 60 });
  const requests = askMany(budget, { ...client(1), bodyBytes: Infinity }, 96, 20);
  await settle();
  expect(requests.filter(({ error }) => error === undefined)).toHaveLength(1 + 9);
});

test("a wait ends with its client, or is refused after the time limit", async () => {
  const budget = new MemoryBudget(128 * mebibyte, { queueBytesMax: 16 * 64 * 1024, waitSecondsMax: 60 });
  const [holder, gone, late] = askMany(budget, client(1), 96, 3);
  gone!.cancel!();
  jest.advanceTimersByTime(59_000);
  await settle();
  expect([gone!.error!.message, late!.error]).toEqual([expect.stringContaining("canceled"), undefined]);
  jest.advanceTimersByTime(1_000);
  await settle();
  expect(late!.error!.status).toBe(429);
  holder!.memory!.release();
  expect(budget.reservedBytes).toBe(0);
});

test("slow clients are disconnected only while others wait, and only above a quarter of the budget", () => {
  const budget = new MemoryBudget(128 * mebibyte);
  const [trickling, bursty, reading] = [connection(true), connection(true), connection(true)];
  const all = [trickling, bursty, reading, connection(false)];
  for (const one of all) ask(budget, client(1, one), 32);
  const pass = (seconds: number) => {
    for (let i = 0; i < seconds; i++) {
      trickling.transferredBytes += 100;
      reading.transferredBytes += 100_000;
      jest.advanceTimersByTime(1_000);
    }
    return all.map(({ isClosed }) => isClosed);
  };
  expect(pass(100)).toEqual([false, false, false, false]);
  ask(budget, client(1), 32);
  bursty.transferredBytes += 4 * mebibyte;
  expect(pass(10)).toEqual([false, false, false, false]);
  expect(pass(1)).toEqual([true, false, false, false]);
  expect(pass(50)).toEqual([true, false, false, false]);
});

test("transferred memory outlives the request and its connection", async () => {
  const budget = new MemoryBudget(128 * mebibyte);
  const stalled = connection(true);
  const [request, next] = askMany(budget, client(1, stalled), 96, 2);
  await settle();
  const job = request!.memory!.transfer();
  request!.memory!.release();
  jest.advanceTimersByTime(20_000);
  await settle();
  expect([running([next]), stalled.isClosed]).toEqual([0, false]);
  job.shrink(mebibyte);
  await settle();
  expect(running([next])).toBe(1);
});

test("any mix of requests stays within twice the capacity, is served, and returns all memory", async () => {
  const step = fc.record({
    host: fc.nat(11),
    mebibytes: fc.constantFrom(0.1, 1, 6, 16, 128),
    end: fc.nat(60),
  });
  const property = fc.asyncProperty(fc.array(step, { maxLength: 80, size: "max" }), async (steps) => {
    const budget = new MemoryBudget(128 * mebibyte);
    const requests: Asked[] = [];
    for (const { host, mebibytes, end } of steps) {
      requests.push(ask(budget, client(host), mebibytes));
      requests[end]?.cancel?.();
      requests[end]?.memory?.release();
      await settle();
      expect(budget.reservedBytes).toBeLessThanOrEqual(256 * mebibyte);
    }
    for (let round = 0; round <= requests.length; round++) {
      for (const { memory } of requests) memory?.release();
      await settle();
    }
    expect(requests.filter(({ memory, error }) => (memory ?? error) === undefined)).toEqual([]);
    expect(budget.reservedBytes).toBe(0);
  });
  await fc.assert(property, { seed: 117, numRuns: 60 });
});
