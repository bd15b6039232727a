/** Divides the test files between `npm test` and `npm run test:system`, by their name and place. */
import { Glob } from "bun";
import { repositoryDir } from "./install";

export type Suite = "quick" | "system";

export const suiteCommands: Readonly<Record<Suite, string>> = {
  quick: "npm test",
  system: "npm run test:system",
};

const systemFolders = ["compat", "console", "differential", "faults", "fuzz", "rest", "terminal"];

export function suiteOf(file: string): Suite {
  const isSystem =
    /\.system\.test\.tsx?$/.test(file) || systemFolders.some((folder) => file.startsWith(`test/${folder}/`));
  return isSystem ? "system" : "quick";
}

/** Whether a path belongs to a test or its support, which are neither in the npm package nor in the executable. */
export function isTestFile(path: string): boolean {
  return /^test\/|\.test\.|(?:^|\/)(?:test-support|testdata)\b/.test(path);
}

/** Returns the test files of a suite. If there are `filters`, a path must contain one of them. */
export function testFiles(suite: Suite, filters: readonly string[] = []): string[] {
  return [...new Glob("{src,test}/**/*.test.{ts,tsx}").scanSync(repositoryDir)]
    .filter((file) => suiteOf(file) === suite)
    .filter((file) => filters.length === 0 || filters.some((filter) => file.includes(filter)))
    .sort();
}

/** These need a minimum of requests per second, or check deadlines under load, so nothing runs beside them. */
export const exclusiveFiles: readonly string[] = [
  "test/faults/overload.test.ts",
  "test/faults/scenarios.test.ts",
  "test/faults/stop.test.ts",
  "test/faults/strangers.test.ts",
];

/** The system tests of protocols and limits, which `npm run test:newest-bun` runs after the quick tests. */
export const runtimePaths: readonly string[] = [
  "test/compat/certificates/matrix",
  "test/compat/etcd3-client",
  "test/compat/probes",
  "test/compat/process",
  "test/compat/tls",
  "test/faults/connections",
  "test/faults/overload",
  "test/faults/strangers",
  "test/fuzz/",
  "test/rest/connections",
  "test/rest/kv",
  "test/rest/watch",
  "test/rest/web-socket",
];

/** Beginnings of the paths of slow system tests, slowest first. They start first, so that no core is idle at the end. */
export const slowPaths: readonly string[] = [
  "test/sim/",
  "test/deploy/chart/scenario",
  "test/deploy/journey/",
  "test/deploy/compose/",
  "test/deploy/machines/",
  "test/differential/",
  "test/terminal/etcdctl",
  "test/fuzz/",
  "test/console/",
  "test/compat/migration/",
  "test/faults/",
  "test/terminal/",
  "test/compat/",
];

export function longestFirst(files: readonly string[]): string[] {
  const rank = (file: string): number => [...slowPaths, ""].findIndex((path) => file.startsWith(path));
  return files.toSorted((a, b) => rank(a) - rank(b));
}
