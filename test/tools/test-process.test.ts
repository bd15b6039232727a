import { expect, test } from "bun:test";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryDir } from "./install";
import { scratchDir } from "./server";
import { until } from "./until";

const tool = (name: string) => JSON.stringify(join(import.meta.dir, name));

/** Runs one test with this body. Returns what was printed and what is left in the temporary folder. */
function run(body: string, { plain = false } = {}) {
  const folder = scratchDir("runner");
  const [file, temporary] = [join(folder, "one.test.ts"), join(folder, "tmp")];
  mkdirSync(temporary);
  writeFileSync(
    file,
    `import { test } from "bun:test";
     import { scratchDir, startKeelson } from ${tool("server")};
     test("one", async () => { ${body} });`,
  );
  const runner = `
    import { runTestProcess } from ${tool("test-process")};
    const tally = await runTestProcess(${JSON.stringify({ name: "one", files: [file], flags: [], env: { TEST_SUITE: "unit" } })});
    console.log("passed:", tally.passed, "failed:", tally.failed);`;
  const command = [process.execPath, ...(plain ? ["test", file] : ["-e", runner])];
  const env = { TMPDIR: temporary, KEELSON_BINARY: process.env["KEELSON_BINARY"] };
  const { stdout } = Bun.spawnSync(command, { cwd: repositoryDir, env });
  return { output: stdout.toString(), left: readdirSync(temporary).map((name) => join(temporary, name)) };
}

test("a test that passes leaves no files and no server behind", async () => {
  const { output, left } = run("console.log((await startKeelson()).url);");
  expect(output).toContain("passed: 1 failed: 0");
  expect(left).toEqual([]);
  const url = new URL(/http:\S+/.exec(output)?.[0] ?? "");
  await until("the server is gone", async () => !(await fetch(url).catch(() => false)));
});

test.each([
  ["fails", "throw new Error()"],
  ["is killed", "process.kill(process.pid, 'SIGKILL')"],
])("the files of a test that %s are kept, and their location is printed", (_, ending) => {
  const { output, left } = run(`scratchDir("evidence"); ${ending};`);
  expect(output).toContain("passed: 0 failed: 1");
  expect(output).toContain(`kept for inspection: ${left[0]}\n`);
  expect(readdirSync(left[0] ?? "").join()).toContain("keelson-evidence-");
});

test("plain bun test leaves no files", () => {
  const { output, left } = run('console.log(scratchDir("plain"));', { plain: true });
  expect(output).toContain("keelson-plain-");
  expect(left).toEqual([]);
});
