import { expect, test } from "bun:test";
import { LeaderWatch } from "./leader-watch";

test("a stream closes after three consecutive checks without a leader, even if opened between checks", () => {
  let leader = true;
  const watch = new LeaderWatch({ leaderKnown: () => leader });
  const ended: string[] = [];
  const add = (name: string): void => {
    const stream = {
      cancelWith(): void {
        ended.push(name);
        watch.delete(stream);
      },
    };
    watch.add(stream);
  };
  const check = (times: number): void => {
    for (let i = 0; i < times; i++) watch.check();
  };
  add("first");
  leader = false;
  check(2);
  leader = true;
  check(1);
  leader = false;
  check(2);
  expect(ended).toEqual([]);
  check(1);
  expect(ended).toEqual(["first"]);
  // There was a leader when this one began, but at no check.
  add("second");
  check(2);
  expect(ended).toEqual(["first"]);
  check(1);
  expect(ended).toEqual(["first", "second"]);
});
