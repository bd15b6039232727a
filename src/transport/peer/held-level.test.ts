import { afterEach, expect, test } from "bun:test";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";
import { until } from "../../../test/tools/until";
import type { FeatureLevels } from "../../base/feature-level";
import { TestMember } from "./test-support";

ignorePausesInEachTest();

const members: TestMember[] = [];
afterEach(() => Promise.all(members.splice(0).map(({ transport }) => transport.close())));

test.each<[string, FeatureLevels, number]>([
  ["below", { oldest: 7, newest: 9 }, 8],
  ["at", { oldest: 8, newest: 9 }, 8],
  ["above", { oldest: 9, newest: 9 }, 9],
])("a new member that holds level 8 connects to a cluster %s that level", async (_, levels, announced) => {
  const [leader, joiner] = [await TestMember.open(1n), await TestMember.open(2n)];
  members.push(leader, joiner);
  leader.levels = levels;
  joiner.levels = { oldest: 1, newest: 8, supported: 9 };
  leader.start(joiner);
  joiner.start(leader);
  await until("both are connected", () => leader.connected(joiner) && joiner.connected(leader));
  expect(leader.transport.newestLevel(joiner.id)).toBe(announced);
  expect(JSON.stringify(leader.log.lines)).not.toContain("incompatible");
});
