/** Runs Kubernetes' storage tests against Keelson instead of an embedded etcd. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { Glob } from "bun";
import { buildExecutable } from "../../tools/executable";
import { scratchDir } from "../../tools/server";
import { packages, storageTestsTool } from "./suite";

/** Expected counts per package. `passed` and `skipped` include subtests; `servers` counts Keelson processes. */
const expected = {
  "pkg/storage/etcd3": { passed: 509, skipped: 0, servers: 101 },
  "pkg/storage/cacher": { passed: 645, skipped: 4, servers: 63 },
  "pkg/storage/storagebackend/factory": { passed: 17, skipped: 0, servers: 5 },
  "pkg/reconcilers": { passed: 7, skipped: 0, servers: 2 },
  "pkg/registry/generic/registry": { passed: 100, skipped: 0, servers: 65 },
};

// Built when this file loads, because the first build can exceed the test timeout.
const module = storageTestsTool.ensure();
const executable = resolve(process.env["KEELSON_BINARY"] || buildExecutable());

function answeredRequests(metrics: string): number {
  return metrics
    .matchAll(/^grpc_server_handled_total\{(?=.*"OK")(?=.*"etcdserverpb\.KV").* (\d+)$/gm)
    .reduce((sum, [, count]) => sum + Number(count), 0);
}

test.each([...packages])("the tests of %s pass, and Keelson answers their requests", async (path) => {
  const logs = scratchDir("storage-tests");
  const [outputFile, errorsFile] = [join(logs, "stdout.txt"), join(logs, "stderr.txt")];
  const code = await Bun.spawn([join(module, path, "tests"), "-test.v", "-test.timeout=9m"], {
    cwd: join(module, path),
    env: { TMPDIR: logs, TEST_SERVER: executable, TEST_SERVER_LOGS: logs },
    stdout: Bun.file(outputFile),
    stderr: Bun.file(errorsFile),
  }).exited;

  const output = readFileSync(outputFile, "utf8");
  const named = (result: string): string[] => output.match(new RegExp(`(?<=--- ${result}: )\\S+`, "g")) ?? [];
  expect({ code, failed: named("FAIL") }, `see ${outputFile} and ${errorsFile}`).toEqual({
    code: 0,
    failed: [],
  });

  const metrics = [...new Glob("*.metrics").scanSync(logs)]
    .map((name) => readFileSync(join(logs, name), "utf8"))
    .filter((text) => /^keelson_build_info\b/m.test(text));
  const counts = { passed: named("PASS").length, skipped: named("SKIP").length, servers: metrics.length };
  const requests = answeredRequests(metrics.join("\n"));
  console.log(`${path}: ${JSON.stringify({ ...counts, requests })}`);
  expect(counts).toEqual(expected[path]);
  expect(requests).toBeGreaterThan(0);
});
