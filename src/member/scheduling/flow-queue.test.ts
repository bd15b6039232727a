import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { flowOf } from "./flow";
import { FlowQueue } from "./flow-queue";

interface Item {
  readonly name: string;
  readonly cost: number;
}

function stage() {
  const queue = new FlowQueue<Item>();
  const push = (user: string, key: string, name: string, cost = 1) =>
    queue.push(queue.shareOf(flowOf("write", { caller: { user } }, Buffer.from(key))), { name, cost });
  const take = (count: number): string[] =>
    Array.from({ length: count }, () => {
      const { share, item } = queue.take()!;
      queue.charge(share, item.cost);
      return item.name;
    });
  return { queue, push, take };
}

const countOf = (names: readonly string[], name: string) => names.filter((one) => one === name).length;

test("a flow is identified by the first two key segments and the caller's name or address", () => {
  const prefixOf = (key: string) => flowOf("read", { caller: { user: "" } }, Buffer.from(key)).prefix;
  const keys = ["/registry/pods/default/a", "/a/b", "/a", "app:user:1:name", "", `/${"x".repeat(200)}/a/`];
  expect(keys.map(prefixOf)).toEqual(["/registry/pods/", "/a/", "", "app:user:", "", ""]);
  expect(flowOf("read", { caller: { user: "" }, remote: "[::1]:5" })).toMatchObject({
    user: "",
    client: "::1",
  });
  expect(flowOf("read", { caller: { user: "a" }, remote: "[::1]:5" })).toMatchObject({
    user: "a",
    client: "",
  });
});

test("flows share by cost, not by the number of their items", () => {
  const { push, take } = stage();
  for (let i = 0; i < 200; i++) {
    push("api", "/registry/events/a", "large", 10);
    push("api", "/registry/leases/a", "small");
  }
  expect(countOf(take(110), "large")).toBe(10);
});

test("a new flow is served before a backlog, but earns no credit while idle", () => {
  const { push, take } = stage();
  for (let i = 0; i < 200; i++) push("a", "/x/", "old");
  take(100);
  for (let i = 0; i < 100; i++) push("b", "/x/", "new");
  const names = take(20);
  expect([names[0], countOf(names, "new")]).toEqual(["new", 10]);
});

test.each([
  ["another caller", "noisy", (i: number) => `/${i}/${i}/`],
  ["another tenant of the same user", "shared", (i: number) => `/noisy/${i}/`],
])("using many prefixes takes no share from %s", (_, user, keyOf) => {
  const { push, take } = stage();
  for (let i = 0; i < 5_000; i++) push(user, keyOf(i), "noisy");
  for (let i = 0; i < 500; i++) push("shared", "/tenant/pods/", "tenant");
  expect(countOf(take(1_000), "tenant")).toBe(500);
});

test("the number of flows is bounded, and idle ones are forgotten", () => {
  const { queue, push, take } = stage();
  for (let i = 0; i < 40_000; i++) push(`user-${i % 2_000}`, `/${i % 301}/${i}/`, "x");
  expect(queue.nodes).toBeLessThan(25_000);
  queue.sweep();
  queue.sweep();
  expect(take(10)).toHaveLength(10);
  const idle = stage();
  idle.push("a", "/x/y/", "x");
  idle.take(1);
  idle.queue.sweep();
  expect(idle.queue.nodes).toBe(4);
  idle.queue.sweep();
  expect(idle.queue.nodes).toBe(0);
});

test("a flow that waits in the shared child is not overtaken by its own later items", () => {
  const { queue, push, take } = stage();
  for (let i = 0; i < 64; i++) push("a", `/x/${i}/`, "filler");
  take(64);
  for (const name of ["1", "2"]) push("a", "/x/late/", name);
  queue.sweep();
  queue.sweep();
  push("a", "/x/late/", "3");
  expect(take(3)).toEqual(["1", "2", "3"]);
});

test("every item that is not removed is taken once, in the order of its flow", async () => {
  const step = fc.record({ action: fc.nat(4), flow: fc.nat(7), cost: fc.integer({ min: 1, max: 50 }) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 100, size: "max" }), (steps) => {
      const { queue, push, take } = stage();
      const expected: string[] = [];
      const taken: string[] = [];
      for (const [at, { action, flow, cost }] of steps.entries()) {
        if (action === 0) taken.push(...take(Math.min(2, queue.size)));
        const ticket = push(`u${flow & 1}`, `/${flow & 2}/${flow & 4}/`, `${flow} ${at}`, cost);
        if (action === 1) queue.remove(ticket);
        else expected.push(ticket.item.name);
        if (action === 2) queue.sweep();
      }
      taken.push(...take(queue.size));
      const byFlow = (a: string, b: string) => a.charCodeAt(0) - b.charCodeAt(0);
      expect(taken.toSorted(byFlow)).toEqual(expected.toSorted(byFlow));
    }),
  );
});

test("the flows of an excluded caller are skipped", () => {
  const { queue, push } = stage();
  for (let at = 0; at < 2_000; at++) push("noisy", `/${at % 50}/${at}/`, "noisy");
  const { caller } = push("tenant", "/x/", "tenant").share;
  let visits = 0;
  const taken = queue.take(
    () => ++visits > 0,
    (one) => one === caller,
  );
  expect([taken?.item.name, visits]).toEqual(["tenant", 1]);
});
