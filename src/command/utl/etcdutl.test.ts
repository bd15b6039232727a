import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { keelsonCommand } from "../../../test/tools/server";
import { makeSnapshot } from "../snapshot/test-support";

const folder = mkdtempSync(join(tmpdir(), "keelson-etcdutl-"));
afterAll(() => rmSync(folder, { recursive: true }));

function etcdutl(...argv: readonly string[]): { code: number | null; out: string; error: string } {
  const [program = "", ...rest] = keelsonCommand();
  const { exitCode, stdout, stderr } = Bun.spawnSync([program, ...rest, ...argv], {
    cwd: folder,
    argv0: "etcdutl",
  });
  return { code: exitCode, out: stdout.toString(), error: stderr.toString() };
}

test("restore accepts etcdutl's flags and supports JSON output", async () => {
  const file = await makeSnapshot(folder);
  const foreign = ["--skip-hash-check", "--initial-memory-map-size", "1000"];
  const { code, out, error } = etcdutl("-w", "json", "snapshot", "restore", file, ...foreign, "--name", "m1");
  expect([code, error]).toEqual([0, ""]);
  expect(JSON.parse(out)).toMatchObject({ dataDirectory: "m1.etcd" });
});

// test/terminal/etcdutl.test.ts compares all formats with the original, which cannot read these files.
test("the hash of a SQLite-format snapshot is a prefix of its SHA-256", async () => {
  const file = await makeSnapshot(mkdtempSync(join(folder, "status-")));
  const bytes = readFileSync(file);
  expect(JSON.parse(etcdutl("snapshot", "status", file, "-w", "json").out)).toMatchObject({
    hash: bytes.readUInt32BE(bytes.length - 32),
    totalSize: bytes.length - 32,
    version: "3.7.0",
  });
});

test("help is not treated as a file name", () => {
  expect(etcdutl("snapshot", "status", "--help")).toMatchObject({ code: 0, error: "" });
});
