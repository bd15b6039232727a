import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { nobody } from "../../api/caller";
import { refuse } from "../../errors";
import { silentLogger } from "../../log";
import { AuditLog } from "./audit-log";
import type { AuditEntry } from "./entry";

function world() {
  const clock = new VirtualClock();
  const lines: AuditEntry[] = [];
  const output = {
    isTerminal: false,
    write: (text: string) => void lines.push(JSON.parse(text) as AuditEntry),
  };
  return { clock, lines, audit: new AuditLog({ clock, log: silentLogger, output, memberName: () => "m1" }) };
}

const from = (remote: string) => ({ caller: nobody, remote });
const denied = { action: "KV/Put", error: refuse("permissionDenied") };

test("each change has its line, and one that timed out is not called refused", () => {
  const { audit, lines } = world();
  for (const error of [undefined, undefined, refuse("timeout"), refuse("memberNotFound")]) {
    audit.record(from("10.0.0.1:1"), { action: "Cluster/MemberRemove", error });
  }
  expect(lines.map(({ result }) => result)).toEqual(["ok", "ok", "unknown", "refused"]);
});

test("a refusal is written at once, and its repetitions are counted", () => {
  const { audit, clock, lines } = world();
  for (let port = 1; port <= 100; port++) audit.record(from(`10.0.0.1:${port}`), denied);
  expect(lines).toMatchObject([{ kind: "refusal", remote: "10.0.0.1:1" }]);
  clock.run(60_001);
  expect(lines.slice(1)).toMatchObject([{ remote: "10.0.0.1", count: 99 }]);
});

test("a flood is counted in full, takes few lines, and hides neither others nor changes", () => {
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
