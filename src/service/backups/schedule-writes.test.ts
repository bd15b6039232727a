import { expect, test } from "bun:test";
import { checkSchedule } from "../../config/backups/schedule";
import { recordsOf } from "../../backup/test-support";
import { scheduleWrites } from "./schedule-writes";

test("a destination that returns to the schedule keeps the ancestors of its series", () => {
  const ancestors = [{ series: "00000001", endIndex: 7 }];
  const claims = { recent: [], olderUpToIndex: 0 };
  const records = recordsOf({ setAtMs: 0 }, { series: "00000002", beganAtMs: 0, claims, ancestors });
  const schedule = checkSchedule({ when: "1h", to: ["/backups"] });
  expect(scheduleWrites(records, { schedule }, 1).restarts).toMatchObject([{ value: { ancestors } }]);
});
