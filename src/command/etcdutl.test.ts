import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { keelsonCommand } from "../../test/tools/server";
import { statusText } from "./etcdutl";
import { makeSnapshot } from "./snapshot/test-support";

const folder = mkdtempSync(join(tmpdir(), "keelson-etcdutl-"));
afterAll(() => rmSync(folder, { recursive: true }));

const facts = {
  sha256: "c9cb30ca".padEnd(64, "0"),
  databaseBytes: 20_480,
  format: 2,
  revision: 2,
  compactedRevision: -1,
  appliedIndex: 4,
  keys: 1,
  leases: 0,
  members: ["default"],
  layout: "etcd" as const,
  etcdVersion: "",
  users: 0,
  roles: 0,
  authEnabled: false,
  alarms: 0,
};

test("a snapshot's facts read as etcdutl 3.6 prints them", () => {
  expect(statusText(facts, "simple")).toBe("c9cb30ca, 2, 1, 20 kB, 3.6.0");
  expect(statusText(facts, "json")).toBe(
    '{"hash":3385536714,"revision":2,"totalKey":1,"totalSize":20480,"version":"3.6.0"}',
  );
  expect(statusText(facts, "fields")).toBe(
    '"Hash" : 3385536714\n"Revision" : 2\n"Keys" : 1\n"Size" : 20480\n"Version" : 3.6.0',
  );
  expect(statusText(facts, "table")).toBe(`\
+----------+----------+------------+------------+---------+
|   HASH   | REVISION | TOTAL KEYS | TOTAL SIZE | VERSION |
+----------+----------+------------+------------+---------+
| c9cb30ca |        2 |          1 |      20 kB |   3.6.0 |
+----------+----------+------------+------------+---------+`);
  expect(statusText(facts, "protobuf")).toBeUndefined();
});

function etcdutl(...argv: readonly string[]): { code: number; out: string; error: string } {
  const [program = "", ...rest] = keelsonCommand();
  const { exitCode, stdout, stderr } = Bun.spawnSync([program, ...rest, ...argv], {
    cwd: folder,
    argv0: "etcdutl",
  });
  return { code: exitCode, out: stdout.toString(), error: stderr.toString() };
}

test("a restore takes etcdutl's flags, and answers with JSON when asked", async () => {
  const file = await makeSnapshot(folder);
  const foreign = ["--skip-hash-check", "--initial-memory-map-size", "1000"];
  const { code, out, error } = etcdutl("-w", "json", "snapshot", "restore", file, ...foreign, "--name", "m1");
  expect([code, error]).toEqual([0, ""]);
  expect(JSON.parse(out)).toMatchObject({ dataDirectory: "m1.etcd" });
});

test("help is no file", () => {
  expect(etcdutl("snapshot", "status", "--help")).toMatchObject({ code: 0, error: "" });
});
