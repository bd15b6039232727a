import { expect, test } from "bun:test";
import { healthByDestination } from "../../backup/health";
import { parsePointInTime } from "./point-text";
import { parseRetention, retained } from "./retention";
import { checkSchedule, type ScheduleInput } from "./schedule";
import { recordsOf } from "../../backup/test-support";
import { parseTiming } from "./cron";

const hourMs = 3_600_000;

test.each([
  ["6h", "2030-07-01T12:00Z"],
  ["@every 90s", "2030-07-01T06:01:30Z"],
  ["0 6 * * *", "2030-07-02T06:00Z"],
  ["0 0 * * FRI-7", "2030-07-05T00:00Z"],
  ["0 0 * * fri,sat,sun", "2030-07-05T00:00Z"],
  ["0 0 13 * FRI", "2030-07-05T00:00Z"],
  ["0 0 2 * FRI", "2030-07-02T00:00Z"],
  ["*/15 9-17 * JAN-MAR *", "2031-01-01T09:00Z"],
  ["@monthly", "2030-08-01T00:00Z"],
  ["CRON_TZ=Europe/Paris 30 2 * * *", "2030-07-02T00:30Z"],
])("after 06:00, %s is due at %s", (when, due) => {
  expect(parseTiming(when)(Date.parse("2030-07-01T06:00Z"))).toBe(Date.parse(due));
});

test.each<[Partial<ScheduleInput>, string]>([
  [{ when: "1y" }, 'when: "1y" is not a valid schedule'],
  ...[
    "0 0 * * FRI-SUN",
    "0 22-2 * * *",
    "0 0 ? * *",
    "0 0 L * *",
    "0 0 * * 5#2",
    "0 0 0 * * *",
    "@reboot",
  ].map((when): [Partial<ScheduleInput>, string] => [{ when }, "or a cron expression"]),
  [{ when: "-1h" }, "when: interval -1h is too short"],
  [{ when: "0 0 30 2 *" }, "a date that does not exist"],
  [{ when: "TZ=Mars 0 0 * * *" }, '"Mars" is not a valid time zone'],
  [{ to: [] }, "to: specify 1 to 4"],
  [{ to: ["backups"] }, "neither an absolute path nor s3://"],
  [{ to: ["s3://key:secret@bucket"] }, "to: s3://bucket/prefix must not contain credentials"],
  [{ to: ["s3://bucket/../other"] }, "may contain only letters"],
  [{ keep: "0" }, "would retain no backups"],
  [{ keep: "constructor=1" }, "is not a valid retention rule"],
  [{ keep: "daily=1,daily=2" }, 'duplicate rule "daily"'],
  [{ logInterval: "10" }, 'logInterval: "10" must be "off" or a duration'],
])("%j is refused", (change, message) => {
  expect(() => checkSchedule({ when: "1h", to: ["/b"], ...change })).toThrow(message);
});

test("different spellings of a destination are equivalent", () => {
  const to = ["/a/b/", "/a//b", "s3://bucket/x/", "S3://bucket//x"];
  expect(checkSchedule({ when: "1h", to }).to).toEqual(["/a/b", "s3://bucket/x"]);
});

test("pruning after each backup keeps the newest backup of each period", () => {
  const retention = parseRetention("last=2, hourly=3, daily=2, weekly=2, monthly=3");
  let kept: { takenAtMs: number }[] = [];
  // The last day is a Wednesday.
  for (
    let takenAtMs = Date.UTC(2029, 11);
    takenAtMs <= Date.UTC(2030, 2, 13, 10, 30);
    takenAtMs += hourMs / 2
  )
    kept = retained([{ takenAtMs }, ...kept], retention);
  expect(kept.map(({ takenAtMs }) => new Date(takenAtMs).toISOString().slice(5, 16)).join(" ")).toBe(
    "03-13T10:30 03-13T10:00 03-13T09:30 03-13T08:30 03-12T23:30 03-10T23:30 02-28T23:30 01-31T23:30",
  );
});

test.each([
  ["auto", 2 * hourMs],
  ["90m", 1.5 * hourMs],
])("with a maximum age of %s, hourly backups are overdue after %d ms", (maxAge, limitMs) => {
  const stored = { schedule: checkSchedule({ when: "1h", to: ["/b"], maxAge }), setAtMs: 0 };
  const newest = { name: "a", takenAtMs: 0, revision: 1, bytes: 0, tookMs: 0 };
  const records = recordsOf(stored, { series: "s", beganAtMs: 0, doneUntilMs: 0, newest });
  expect(healthByDestination(records, limitMs)).toMatchObject([
    { newest, overdue: false, problem: undefined },
  ]);
  expect(healthByDestination(records, limitMs + 1)).toMatchObject([
    { newest, overdue: true, problem: undefined },
  ]);
});

test("a point in time requires a time zone and a valid date", () => {
  for (const text of [
    "2030-01-02T03:04Z",
    "2030-01-02 03:04:00.000 UTC",
    "2030-01-02T05:04:00,000000000+02:00",
    "2030-01-02 02:04:00 -0100",
  ])
    expect(parsePointInTime(text)).toBe(Date.UTC(2030, 0, 2, 3, 4));
  for (const text of ["2030-01-02T03:04", "03:04", "56 min ago"])
    expect(parsePointInTime(text, Date.UTC(2030, 0, 2, 4))).toBe(Date.UTC(2030, 0, 2, 3, 4));
  for (const text of ["2030-02-30T03:04Z", "2030-13-01T03:04Z", "soon", "1540"])
    expect(() => parsePointInTime(text)).toThrow("is not a time");
});

test.each([
  ["daily", "@daily"],
  ["Hourly", "@hourly"],
  ["@weekly", "@weekly"],
  ["TZ=Europe/Paris daily", "TZ=Europe/Paris @daily"],
])("the schedule %j is stored as %j", (when, stored) => {
  expect(checkSchedule({ when, to: ["/b"] }).when).toBe(stored);
});

test("a stored schedule that this release cannot read raises the alarm", () => {
  const schedule = { ...checkSchedule({ when: "1h", to: ["/b"] }), when: "@fortnightly" };
  expect(healthByDestination(recordsOf({ schedule, setAtMs: 0 }), 0)).toMatchObject([{ overdue: true }]);
});

test("durations are stored in Go's format", () => {
  const schedule = checkSchedule({ when: "@every 1d", to: ["/backups"], logInterval: "5 min", maxAge: "1w" });
  expect(schedule).toMatchObject({ when: "@every 24h", logInterval: "5m", maxAge: "168h" });
});
