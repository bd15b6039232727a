/** The tests of the code that encodes, checks, compresses or encrypts bytes also pass as machine code. */
import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { progress, repositoryDir } from "../tools/install";
import { tallyOf, testNamesOf } from "../tools/junit";
import { isFullLevel, testTimeoutMs } from "../tools/level";
import { scratchDir } from "../tools/server";
import { startsWithAny, testFiles } from "../tools/suites";

/** Path prefixes of unit test files. */
const ciPaths = [
  "src/base/bytes.",
  "src/base/checksum.",
  "src/base/compression/",
  "src/base/crypto/",
  "src/client/x509/",
  "src/proto/",
  "src/state/mvcc/packed-record.",
  "src/state/mvcc/record.",
  "src/storage/wal/block.",
  "src/transport/peer/codec.",
];
const fullPaths = [
  ...ciPaths,
  "src/member/requests/command-codec.",
  "src/service/kv/encode",
  "src/state/database/stored-hashes.",
  "src/state/digest.",
  "src/state/mvcc/hash-kv.",
  "src/state/mvcc/revision-rows.",
  "src/storage/encryption/key-ring.",
  "src/storage/encryption/sealed-file.",
  "src/storage/etcd-files/snapshot-writer.",
  "src/storage/wal/",
  "src/transport/gateway/json-reader.",
  "src/transport/gateway/key-value-json.",
  "src/transport/grpc/wire-check.",
];

function runCompiled(files: readonly string[], env: Record<string, string> = {}) {
  const report = join(scratchDir("compiled-tests"), "report.xml");
  writeFileSync(report, "");
  const flags = [
    "--aot",
    `--preload=${join(import.meta.dir, "require-compiled.ts")}`,
    `--timeout=${testTimeoutMs(isFullLevel)}`,
    "--only-failures",
    "--reporter=junit",
    `--reporter-outfile=${report}`,
  ];
  const { exitCode, stderr } = Bun.spawnSync([process.execPath, "test", ...flags, ...files], {
    cwd: repositoryDir,
    env: { ...process.env, TEST_SUITE: "unit", ...env },
    timeout: testTimeoutMs(isFullLevel),
  });
  return { exitCode, output: stderr.toString(), report: readFileSync(report, "utf8") };
}

test("the tests of codecs, checksums, compression, cryptography and X.509 pass compiled", () => {
  const unit = testFiles("full", ["unit"]);
  expect(fullPaths.filter((path) => !unit.some((file) => file.startsWith(path)))).toEqual([]);
  const files = unit.filter((file) => startsWithAny(file, isFullLevel ? fullPaths : ciPaths));
  const { exitCode, output, report } = runCompiled(files.map((file) => `./${file}`));
  expect(exitCode, output).toBe(0);
  // Bun reports only some modules that it interprets. `require-compiled.ts` finds the others.
  expect(output).not.toContain("ran from source");
  const { passed, ...others } = tallyOf(report);
  expect(others).toEqual({ failed: 0, skipped: 0, failures: [] });
  expect(new Set(testNamesOf(report).map(({ file }) => file))).toEqual(new Set(files));
  progress(`${passed} tests in ${files.length} files passed compiled`);
});

test("a module that runs from its source fails the run, even if a later file is compiled completely", () => {
  const folder = scratchDir("fallback");
  const sources = {
    "a.test.js": 'test("loads", async () => (await import(process.env.LATE_MODULE)).run());',
    "b.test.js": 'test("collects", () => void Bun.gc(true));',
    "late.js": "export function run() {}",
  };
  for (const [name, text] of Object.entries(sources)) writeFileSync(join(folder, name), text);
  const { exitCode, output } = runCompiled([join(folder, "a.test.js"), join(folder, "b.test.js")], {
    LATE_MODULE: join(folder, "late.js"),
  });
  expect(output).toMatch(/\d+ functions or modules were not compiled ahead of time/);
  expect(exitCode).toBe(1);
});
