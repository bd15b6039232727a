/** Runs the snapshot commands with arguments as typed, and checks their output and exit code. */
import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { keelsonCommand } from "../../../test/tools/server";

const folder = mkdtempSync(join(tmpdir(), "keelson-snapshot-"));
afterAll(() => rmSync(folder, { recursive: true }));

function snapshot(...argv: readonly string[]): { code: number | null; out: string; error: string } {
  const { exitCode, stdout, stderr } = Bun.spawnSync([...keelsonCommand(), "snapshot", ...argv]);
  return { code: exitCode, out: stdout.toString(), error: stderr.toString() };
}

test("prints only help without a subcommand", () => {
  const { code, out, error } = snapshot();
  expect([code, out]).toEqual([2, ""]);
  expect(error).toStartWith("Usage: keelson snapshot");
  expect(snapshot("--help")).toEqual({ code: 0, out: error, error: "" });
});

test("errors are printed in one line", () => {
  expect(snapshot("sav", "x").error).toBe(
    'keelson snapshot: unknown command "sav" for "keelson snapshot"; did you mean save?\n',
  );
  expect(snapshot("status", folder).error).toBe(
    `keelson snapshot: ${folder} is a directory; specify the snapshot file in it\n`,
  );
});

test("no secret is printed", () => {
  const tokens = join(folder, "tokens");
  writeFileSync(tokens, "s3cret-s3cret-s3cret\nother-s3cret-s3cret\n");
  const save = (...flags: string[]) => snapshot("save", join(folder, "x.db"), ...flags);
  const lines = save("--token-file", tokens);
  expect(lines.error).toStartWith(`keelson snapshot: --token-file: ${tokens}: `);
  expect(lines.error).toContain("has several lines");
  const url = save("--endpoint", "http://admin:s3cret@127.0.0.1:1");
  expect(url.error).toContain("http://***@127.0.0.1:1: connection refused");
  for (const { code, error } of [lines, url]) {
    expect(code).toBe(1);
    expect(error).not.toContain("s3cret");
  }
});
