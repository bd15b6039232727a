import { beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { runIsolated } from "../deploy/containers/isolation";
import { buildExecutable } from "../tools/executable";
import { runToEnd } from "../tools/install";

const firstSteps = (executable: string) =>
  runIsolated([
    "sh",
    "-c",
    'ip link set lo up && exec "$0" "$@"',
    process.execPath,
    join(import.meta.dir, "run.ts"),
    executable,
  ]);

describe.each(["aot", "jit"] as const)("the %s build", (compiler) => {
  let executable: string;
  beforeAll(() => {
    executable = (compiler === "aot" && process.env["KEELSON_BINARY"]) || buildExecutable(compiler);
  });

  test("names its compiler in the version", () => {
    expect(runToEnd([executable, "--version"])).toContain(`\nCompiler: ${compiler.toUpperCase()}\n`);
    expect(JSON.parse(runToEnd([executable, "version", "--write-out=json"]))).toMatchObject({ compiler });
  });

  test("passes the release workflow's first steps", async () => {
    expect(await firstSteps(executable)).toBe(0);
  });
});

test("the first steps fail with a program that only exits with code 0", async () => {
  expect(await firstSteps("/bin/true")).toBe(1);
});
