/** The two test commands, and what stays out of the npm package. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import { repositoryDir, runToEnd } from "./tools/install";
import { quickPath } from "./tools/requirements";
import { scratchDir } from "./tools/server";
import { exclusiveFiles, isTestFile, runtimePaths, slowPaths, testFiles } from "./tools/suites";

const filesIn = (pattern: string): string[] => [...new Glob(pattern).scanSync(repositoryDir)].sort();

function runBun(args: readonly string[], env: Record<string, string> = {}) {
  const { stdout, stderr, exitCode } = Bun.spawnSync([process.execPath, ...args], {
    cwd: repositoryDir,
    env: { ...process.env, ...env },
  });
  return { stdout: stdout.toString(), stderr: stderr.toString(), exitCode };
}

test("every file that bun test would run belongs to exactly one command", () => {
  const all = filesIn("{bin,src,test,web}/**/*").filter((path) =>
    /[._](?:test|spec)\.[cm]?[jt]sx?$/.test(path),
  );
  expect(all).toContain("test/suites.test.ts");
  expect([...testFiles("quick"), ...testFiles("system")].sort()).toEqual(all);
});

test("the scheduler's lists name system tests that exist", () => {
  const unknown = [...exclusiveFiles, ...runtimePaths, ...slowPaths].filter(
    (path) => testFiles("system", [path]).length === 0,
  );
  expect(unknown).toEqual([]);
});

test("a quick test fails if it asks for root or a tool, even one that is installed", () => {
  const file = join(scratchDir("guard"), "guard.test.ts");
  const source = (path: string): string => JSON.stringify(join(import.meta.dir, path));
  writeFileSync(
    file,
    `import { test } from "bun:test";
     import { SmallDisk } from ${source("faults/disks")};
     import { etcdTool } from ${source("tools/etcd")};
     import { ensureDebianProgram } from ${source("tools/install")};
     test("mounts", () => SmallDisk.mount(import.meta.dir + "/disk", 1).unmount());
     test("installs", () => void ensureDebianProgram("curl"));
     test("builds", () => void etcdTool.ensure());
     test("runs", () => void Bun.spawnSync(["tar", "--version"]));`,
  );
  const { stderr } = runBun(["test", file], { TEST_SUITE: "quick", PATH: quickPath() });
  for (const need of ["root", "curl", "etcd"]) expect(stderr).toContain(`npm test must not need ${need}`);
  expect(stderr).toMatch(/ 0 pass\n 4 fail\n/);
});

test("an argument selects files", () => {
  const { stdout, exitCode } = runBun(["test/run.ts", "tools/junit"]);
  expect(stdout).toMatch(/\n1 files in \d+ s\n[1-9]\d* passed, 0 failed\n$/);
  expect(exitCode).toBe(0);
});

test.each([
  ["test/compat", "matches only system tests: npm run test:system test/compat"],
  ["no-such-file", "matches no test file"],
])("npm test %s fails, and says why", (filter, reason) => {
  const { stdout, exitCode } = runBun(["test/run.ts", filter]);
  expect(stdout).toEndWith(`${reason}\n0 passed, 1 failed\n`);
  expect(exitCode).toBe(1);
});

test("the npm package has the sources, and neither tests nor their support", () => {
  const output = runToEnd(["npm", "pack", "--dry-run", "--json", "--offline", "--cache", scratchDir("npm")]);
  const [{ files }] = JSON.parse(output) as [{ files: { path: string }[] }];
  const packed = new Set(files.map(({ path }) => path));
  expect([...packed].filter(isTestFile)).toEqual([]);
  const needed = filesIn("src/**/*").filter(
    (path) => !isTestFile(path) && !/^src\/(?:build\.ts|reference\/|release\/)/.test(path),
  );
  expect(needed).toContain("src/main.ts");
  expect(needed.filter((path) => !packed.has(path))).toEqual([]);
});
