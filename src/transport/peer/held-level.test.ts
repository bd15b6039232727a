import { afterEach, expect, test } from "bun:test";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";
import { until } from "../../../test/tools/until";
import type { FeatureLevels } from "../../base/feature-level";
import { TestMember } from "./test-support";

ignorePausesInEachTest();

const members: TestMember[] = [];
afterEach(() => Promise.all(members.splice(0).map(({ transport }) => transport.close())));

test.each<[string, FeatureLevels, number]>([
  ["below", { oldest: 1, newest: 10 }, 9],
  ["at", { oldest: 9, newest: 10 }, 9],
  ["above", { oldest: 10, newest: 10 }, 10],
])("a new member that holds level 9 connects to a cluster %s that level", async (_, levels, announced) => {
  const [leader, joiner] = [await TestMember.open(1n), await TestMember.open(2n)];
  members.push(leader, joiner);
  leader.levels = levels;
  joiner.levels = { oldest: 1, newest: 9, supported: 10 };
  leader.start(joiner);
  joiner.start(leader);
  await until("both are connected", () => leader.connected(joiner) && joiner.connected(leader));
  expect(leader.transport.newestLevel(joiner.id)).toBe(announced);
  expect(JSON.stringify(leader.log.lines)).not.toContain("incompatible");
});

test("a member of a release below the floor is refused in both directions, although it accepts this one", async () => {
  const [current, old] = [await TestMember.open(1n), await TestMember.open(2n)];
  members.push(current, old);
  current.levels = { oldest: 5, newest: 10 };
  old.levels = { oldest: 5, newest: 8 };
  current.start(old);
  old.start(current);
  const isTold = ({ log }: TestMember) => JSON.stringify(log.lines).includes("run incompatible releases");
  await until("both have logged the reason", () => isTold(current) && isTold(old));
  expect([current.connected(old), current.transport.newestLevel(old.id)]).toEqual([false, undefined]);
});
