/** The test commands and levels, and what stays out of the npm package. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { Glob } from "bun";
import { slowTest } from "./tools/slow-test";
import { fullOnlyPaths } from "./tools/full-only";
import { repositoryDir, runToEnd } from "./tools/install";
import { pageText } from "./tools/manual";
import { unitTestPath } from "./tools/requirements";
import { scratchDir } from "./tools/server";
import { slowUnitPaths } from "./tools/slow-files";
import { subjects } from "./tools/subjects";
import {
  exclusiveFiles,
  isSystemFile,
  isTestFile,
  partNames,
  partPaths,
  processesOf,
  runtimePaths,
  slowPaths,
  testFiles,
} from "./tools/suites";

const filesIn = (pattern: string): string[] => [...new Glob(pattern).scanSync(repositoryDir)].sort();

function runBun(args: readonly string[], env: Record<string, string> = {}) {
  const { stdout, stderr, exitCode } = Bun.spawnSync([process.execPath, ...args], {
    cwd: repositoryDir,
    env: { ...process.env, ...env },
  });
  return { stdout: stdout.toString(), stderr: stderr.toString(), exitCode };
}

test("every file that bun test would run belongs to exactly one part of the full level", () => {
  const all = filesIn("{bin,src,test,web}/**/*").filter((path) =>
    /[._](?:test|spec)\.[cm]?[jt]sx?$/.test(path),
  );
  expect(all).toContain("test/suites.test.ts");
  expect(partNames.flatMap((part) => testFiles("full", [part])).sort()).toEqual(all);
});

test("CI runs every unit test file, including those that are too slow for npm test", () => {
  const unit = testFiles("full", ["unit"]);
  expect(testFiles("ci")).toEqual([...unit, ...testFiles("system")].sort());
  expect(slowUnitPaths.filter((path) => !unit.some((file) => file.startsWith(path)))).toEqual([]);
});

test("every file belongs to a subject of tools/subjects.ts, and every word there selects a file", () => {
  const [all, selected] = [testFiles("full"), testFiles("subject", [...subjects.keys()])];
  expect(all.filter((file) => !selected.includes(file))).toEqual([]);
  const words = [...subjects.values()].flat();
  expect(words.filter((word) => !all.some((file) => file.includes(word)))).toEqual([]);
});

slowTest("a subject selects files of all levels, and an unknown or missing one runs nothing", () => {
  const plan = runBun(["test/run.ts", "--subject", "--plan", "tools"]).stdout;
  expect(plan.split("\n")).toContainValues(["test/tidy.test.ts", "test/tools/test-process.test.ts"]);
  expect(testFiles("subject", ["keys"])).toContain("test/console/keys.test.ts");
  expect(testFiles("subject", ["installer"])).toContainValues([
    "src/command/init/service/settings.test.ts",
    "test/deploy/systemd/systemd.system.test.ts",
    "test/deploy/systemd/install-seeds.system.test.ts",
  ]);
  for (const names of [[], ["tools", "wotches"]])
    expect(runBun(["test/run.ts", "--subject", "--plan", ...names])).toMatchObject({
      stdout: expect.stringMatching(/^(?:missing|unknown) subject.* watches\n0 passed, 1 failed\n$/),
      exitCode: 1,
    });
});

/** For each subject of `src/README.md`, one of its system tests. */
const subjectTests = {
  "Keys, transactions": "differential/differential",
  "Import, export, copy, undo": "rest/import-export",
  "Decoding and diffs of values": "terminal/kubernetes-objects",
  Watches: "rest/watch",
  "Leases, locks, elections": "compat/services",
  "Authentication, audit": "compat/identity",
  "Single sign-on": "compat/single-sign-on",
  "Declarative setup": "terminal/apply",
  TLS: "compat/tls",
  Membership: "compat/bootstrap",
  "Managed mode": "faults/managed-repair",
  "Rolling restarts, leader priority": "rest/rolling-restart",
  "Compaction, defragmentation": "compat/etcdctl",
  "Database quota, full disks": "faults/disk",
  "Quotas of prefixes and users": "rest/quotas",
  "Fair scheduling": "faults/fair-scheduling",
  "Idempotent writes": "rest/repeated",
  "Moments, rollbacks, protected prefixes": "rest/safeguards",
  "Times and writers of revisions": "compat/identity",
  "Saved key index, scrub": "faults/saved-index",
  "Snapshots between members": "faults/catch-up",
  "Snapshots for users": "compat/snapshot-both-ways",
  Restore: "rest/restore",
  "Writing restored keys": "deploy/kubernetes/undelete/pause.system",
  Undelete: "rest/undelete",
  Backups: "compat/backups",
  "Restore on an empty start": "faults/disaster",
  "Encryption at rest": "compat/encryption-at-rest",
  Migration: "compat/migration/running",
  "Standby cluster": "compat/standby/following",
  "Health, status": "rest/status",
  Doctor: "rest/diagnosis",
  "Cluster label": "console/label",
  "Distributed tracing": "compat/tracing",
  Jobs: "console/job-browser",
  "Deployment files": "deploy/compose/compose.system",
  "Kinds of stored data": "compat/upgrade-all-features",
};

test("CI has a system test of every subject, a browser, faults, an upgrade and a robustness run", () => {
  const table = /^## Subjects$[^#]*/m.exec(pageText("src/README.md"))![0];
  const listed = Array.from(table.matchAll(/^\| (.+?) +\|/gm), ([, subject]) => subject!).slice(2);
  expect(Object.keys(subjectTests)).toEqual(listed);
  const others = ["console/cluster", "faults/scenarios", "compat/upgrade", "conformance/robustness/short"];
  const inCi = testFiles("system");
  const required = [...Object.values(subjectTests), ...others].map((name) => `test/${name}.test.ts`);
  expect(required.filter((file) => !inCi.includes(file))).toEqual([]);
});

test("the scheduled workflow runs every part, and a release waits for it", () => {
  const workflow = (name: string) => Bun.YAML.parse(pageText(`.github/workflows/${name}.yml`));
  expect(workflow("full")).toMatchObject({
    on: { schedule: expect.any(Array) },
    jobs: { part: { strategy: { matrix: { part: partNames } } } },
  });
  expect(workflow("release")).toMatchObject({
    jobs: {
      full: { uses: "./.github/workflows/full.yml" },
      publish: { needs: ["test", "full", "files"] },
    },
  });
});

test("the lists of paths name system tests that exist", () => {
  const files = testFiles("full").filter(isSystemFile);
  const lists = [exclusiveFiles, fullOnlyPaths, runtimePaths, slowPaths, ...Object.values(partPaths)];
  expect(lists.flat().filter((path) => !files.some((file) => file.startsWith(path)))).toEqual([]);
});

test("each system test file runs once, slow ones first, and only those of rest/ share a process", () => {
  const files = testFiles("full").filter(isSystemFile);
  const processes = processesOf(files);
  expect(processes.flat().toSorted()).toEqual(files);
  expect(processes[0]![0]).toStartWith(slowPaths[0]!);
  expect(processes).toContainEqual(["test/rest/document.test.ts"]);
  const sharing = processes.filter((group) => group.length > 1).flat();
  expect(new Set(sharing.map((file) => dirname(file)))).toEqual(new Set(["test/rest"]));
});

slowTest.each(["robustness", "kubernetes"])("without Go, the part %s fails and names it", (part) => {
  const env = { PATH: unitTestPath(), XDG_CACHE_HOME: scratchDir("cache"), KEELSON_BINARY: "" };
  const { stdout, stderr, exitCode } = runBun(["test/run.ts", "--full", part], env);
  expect(stdout + stderr).toContain("go is not on the PATH: install it and try again");
  expect(stdout).toMatch(/\n0 passed, [1-9] failed\n$/);
  expect(exitCode).toBe(1);
});

slowTest("a unit test fails if it asks for root or a tool, even one that is installed", () => {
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
  const { stderr } = runBun(["test", file], { TEST_SUITE: "unit", PATH: unitTestPath() });
  for (const need of ["root", "curl", "etcd"]) expect(stderr).toContain(`a unit test must not need ${need}`);
  expect(stderr).toMatch(/ 0 pass\n 4 fail\n/);
});

slowTest("an argument selects files", () => {
  const { stdout, exitCode } = runBun(["test/run.ts", "./test/tools/junit"]);
  expect(stdout).toMatch(/\n1 files in \d+ s\n[1-9]\d* passed, 0 failed\n$/);
  expect(exitCode).toBe(0);
});

slowTest.each([
  ["test/rest/kv", "matches tests of another command: npm run test:system test/rest/kv"],
  ["test/generated", "matches tests of another command: npm run test:ci test/generated"],
  ["sim/batch", "matches tests of another command: npm run test:full sim/batch"],
  ["no-such-file", "matches no test file"],
])("npm test %s fails, and says why", (filter, reason) => {
  const { stdout, exitCode } = runBun(["test/run.ts", filter]);
  expect(stdout).toEndWith(`${reason}\n0 passed, 1 failed\n`);
  expect(exitCode).toBe(1);
});

slowTest("--plan lists the selected files, and fails for an unknown part", () => {
  const plan = (...args: string[]) => runBun(["test/run.ts", "--plan", ...args]);
  const stdout = "test/conformance/kubernetes/storage.test.ts\n";
  for (const command of ["--full", "--conformance"])
    expect(plan(command, "kubernetes")).toMatchObject({ stdout, exitCode: 0 });
  expect(plan("--full", "simulater")).toMatchObject({
    stdout: expect.stringContaining("unit, simulator"),
    exitCode: 1,
  });
});

slowTest("the npm package has the sources, and neither tests nor their support", () => {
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
