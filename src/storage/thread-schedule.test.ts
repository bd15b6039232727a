import { expect, test } from "bun:test";
import { mayBeScheduled } from "./thread-schedule";

test("under a system call filter, the call is first probed in a child process", () => {
  const asked: boolean[] = [];
  const decide = (status: string, allowed: boolean) =>
    mayBeScheduled({
      status: () => status,
      childMay: () => {
        asked.push(allowed);
        return allowed;
      },
    });
  expect(decide("Name:\tkeelson\nSeccomp:\t0\nSeccomp_filters:\t0\n", false)).toBe(true);
  expect(asked).toEqual([]);
  expect(decide("Seccomp:\t2\nSeccomp_filters:\t1\n", true)).toBe(true);
  expect(decide("Seccomp:\t2\nSeccomp_filters:\t1\n", false)).toBe(false);
  expect(asked).toEqual([true, false]);
});

test("threads are not rescheduled if the status file or the probe program is missing", () => {
  const fail = () => {
    throw new Error("ENOENT");
  };
  expect(mayBeScheduled({ status: fail, childMay: () => true })).toBe(false);
  expect(mayBeScheduled({ status: () => "Seccomp:\t2\n", childMay: fail })).toBe(false);
});
