import { expect, test } from "bun:test";
import { ByteBudget } from "./byte-budget";

test("one client may fill a budget, and eight others then get a share each", () => {
  const budget = new ByteBudget(800);
  const fill = (client: string): number => {
    let bytes = 0;
    for (; budget.admits(client, 1); bytes++) budget.add(client, 1);
    return bytes;
  };
  expect([..."abcdefghij"].map(fill)).toEqual([800, 100, 100, 100, 100, 100, 100, 100, 100, 0]);
});

test("a list may exceed the budget, and its client keeps a share for small responses", () => {
  const budget = new ByteBudget(800);
  expect(budget.admits("a", 5_000, true)).toBe(true);
  const release = budget.hold("a", 5_000, true);
  expect([budget.admits("a", 50, true), budget.admits("a", 50), budget.admits("b", 50, true)]).toEqual([
    false,
    true,
    true,
  ]);
  release();
  expect(budget.total).toBe(0);
});

test("per-protocol budgets count against a shared budget", () => {
  const common = new ByteBudget(800);
  const [first, second] = [new ByteBudget(600, common), new ByteBudget(600, common)];
  first.add("a", 500);
  expect([second.admits("a", 300), second.admits("a", 301)]).toEqual([true, false]);
});
