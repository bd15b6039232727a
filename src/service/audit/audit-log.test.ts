import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { nobody } from "../../api/caller";
import { refuse } from "../../base/errors";
import { silentLogger } from "../../base/log";
import { AuditLog } from "./audit-log";
import type { AuditEntry } from "./entry";

function world() {
  const clock = new VirtualClock();
  const lines: AuditEntry[] = [];
  const texts: string[] = [];
  const output = {
    isTerminal: false,
    write(text: string) {
      texts.push(text);
      lines.push(JSON.parse(text) as AuditEntry);
    },
  };
  return {
    clock,
    lines,
    texts,
    audit: new AuditLog({
      clock,
      log: silentLogger,
      output,
      memberName: () => "m1",
      isRoot: (user) => user === "root",
    }),
  };
}

const from = (remote: string) => ({ caller: nobody, remote });
const denied = { action: "KV/Put", error: refuse("permissionDenied") };

test("each change is logged, and a timeout is not logged as a rejection", () => {
  const { audit, lines } = world();
  for (const error of [undefined, undefined, refuse("timeout"), refuse("memberNotFound")]) {
    audit.record(from("10.0.0.1:1"), { action: "Cluster/MemberRemove", error });
  }
  expect(lines.map(({ result }) => result)).toEqual(["ok", "ok", "unknown", "refused"]);
});

test("a rejection is logged immediately, and its repetitions are counted", () => {
  const { audit, clock, lines } = world();
  for (let port = 1; port <= 100; port++) audit.record(from(`10.0.0.1:${port}`), denied);
  expect(lines).toMatchObject([{ kind: "refusal", remote: "10.0.0.1:1" }]);
  clock.run(60_001);
  expect(lines.slice(1)).toMatchObject([{ remote: "10.0.0.1", count: 99 }]);
});

test("a flood is fully counted in few lines, and hides neither other clients nor changes", () => {
  const { audit, lines } = world();
  for (let at = 0; at < 5_000; at++)
    audit.record(from("10.0.0.1:1"), { ...denied, detail: `${at}`.padEnd(9_999) });
  audit.record(from("10.0.0.2:1"), denied);
  expect(lines.at(-1)!.remote).toBe("10.0.0.2:1");
  for (let at = 0; at < 5_000; at++) audit.record(from(`[fd00::${at}]:1`), denied);
  audit.record(from("10.0.0.1:1"), { action: "Auth/AuthDisable" });
  expect(lines.at(-1)!.action).toBe("Auth/AuthDisable");
  audit.flush();
  expect(JSON.stringify(lines).length).toBeLessThan(100_000);
  expect(lines.reduce((sum, { count = 1 }) => sum + count, 0)).toBe(10_002);
});

const user = (name: string) => ({ caller: { kind: "user", user: name } as const, remote: "10.0.0.1:1" });

test("a non-root user fills little of the log in hours, and evicts no change made by root", () => {
  const { audit, clock, lines, texts } = world();
  audit.record(user("root"), { action: "Auth/UserAdd" });
  const minutes = 120;
  for (let minute = 1; minute <= minutes; minute++) {
    for (let at = 0; at < 120; at++) {
      const detail = `${minute} ${at}`.padEnd(300, "x");
      for (const error of [undefined, denied.error])
        audit.record(user("eve"), { action: "POST /ui/leases", detail, error });
    }
    clock.run(60_001);
  }
  expect(texts.join("").length).toBeLessThan(2.2 * 1024 ** 2);
  const ofEve = lines.filter((line) => line.user === "eve");
  expect(ofEve.reduce((sum, { count = 1 }) => sum + count, 0)).toBe(minutes * 240);
  expect(audit.newest.all().map(({ action }) => action)).toContain("Auth/UserAdd");

  for (let at = 0; at < 2_000; at++) audit.record(user("root"), { action: "Auth/RoleAdd" });
  expect(lines.filter(({ action }) => action === "Auth/RoleAdd")).toHaveLength(2_000);
  audit.record(user("alice"), denied);
  expect(lines.at(-1)).toMatchObject({ user: "alice", action: "KV/Put" });
  clock.run(25 * 3_600_000);
  audit.record(user("eve"), denied);
  expect(lines.at(-1)).toMatchObject({ user: "eve", action: "KV/Put" });
});

test("characters that a terminal interprets are escaped", () => {
  const { audit, lines, texts } = world();
  const detail = "a\u202eb\u009bc\u2028";
  audit.record(from("10.0.0.1:1"), { ...denied, detail });
  expect(texts[0]).toMatch(/^[ -~]+\n$/);
  expect(lines[0]!.detail).toBe(detail);
});
