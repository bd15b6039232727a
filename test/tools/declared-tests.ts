/** Lists the tests that files declare at a level, without running them. */
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { repositoryDir } from "./install";
import { type TestName, testNamesOf } from "./junit";
import type { Level } from "./level";
import { scratchDir } from "./server";

export function declaredTests(files: readonly string[], level: Level): TestName[] {
  const report = join(scratchDir("declared"), "report.xml");
  // No test has an empty title. So Bun loads the files, runs no test or hook, and reports every test as skipped.
  const flags = ["-t", "^$", "--pass-with-no-tests", "--reporter=junit", `--reporter-outfile=${report}`];
  const paths = files.map((file) => resolve(repositoryDir, file));
  const { success, stderr } = Bun.spawnSync([process.execPath, "test", ...flags, ...paths], {
    cwd: repositoryDir,
    env: { ...process.env, TEST_LEVEL: level },
  });
  if (!success) throw new Error(`cannot load the test files:\n${stderr.toString()}`);
  return testNamesOf(readFileSync(report, "utf8"));
}
