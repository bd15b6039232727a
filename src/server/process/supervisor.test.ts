import { expect, test } from "bun:test";
import { constants } from "node:os";
import { unixAddress } from "./datagram";
import { supervisorOf, watchdogMs } from "./supervisor";

const unexpected = (reason: string): never => {
  throw new Error(reason);
};

test("the supervisor is notified when the server is ready and when it stops", () => {
  const heard: string[] = [];
  const names: string[] = [];
  const connect = (name: string) => {
    names.push(name);
    return (bytes: Uint8Array) => {
      heard.push(new TextDecoder().decode(bytes));
      return 0;
    };
  };
  const supervisor = supervisorOf({ NOTIFY_SOCKET: "@systemd" }, unexpected, connect);
  supervisor.ready();
  supervisor.stopping();
  expect(names).toEqual(["@systemd"]);
  expect(heard).toEqual(["READY=1", "STOPPING=1"]);
  supervisorOf({}, unexpected, connect).ready();
  supervisorOf({ NOTIFY_SOCKET: "vsock:2:1" }, unexpected, connect).ready();
  expect(heard).toHaveLength(2);
});

test("notifications to a busy supervisor are retried, and an unreachable one is reported", async () => {
  const answers = [constants.errno.EAGAIN, 0];
  const { promise, resolve } = Promise.withResolvers<void>();
  supervisorOf({ NOTIFY_SOCKET: "/run/notify" }, unexpected, () => () => {
    const answer = answers.shift() ?? 0;
    if (answer === 0) resolve();
    return answer;
  }).ready();
  await promise;
  const reported: string[] = [];
  const report = (reason: string): void => void reported.push(reason);
  supervisorOf({ NOTIFY_SOCKET: "/run/notify" }, report, () => () => constants.errno.ENOENT).ready();
  supervisorOf({ NOTIFY_SOCKET: "/run/notify" }, report, () => unexpected("no descriptor")).ready();
  expect(reported).toEqual(["could not send READY=1 to /run/notify: error 2", "Error: no descriptor"]);
});

test("the watchdog is used only if it targets this process", () => {
  expect(watchdogMs({}, 7)).toBeUndefined();
  expect(watchdogMs({ WATCHDOG_USEC: "30000000" }, 7)).toBe(30_000);
  expect(watchdogMs({ WATCHDOG_USEC: "30000000", WATCHDOG_PID: "7" }, 7)).toBe(30_000);
  expect(watchdogMs({ WATCHDOG_USEC: "30000000", WATCHDOG_PID: "8" }, 7)).toBeUndefined();
  expect(watchdogMs({ WATCHDOG_USEC: "0" }, 7)).toBeUndefined();
});

test("an abstract socket name starts with a NUL byte, and a path ends with one", () => {
  expect(unixAddress("@a").toString("latin1")).toBe("\u0001\0\0a");
  expect(unixAddress("/a").toString("latin1")).toBe("\u0001\0/a\0");
});
