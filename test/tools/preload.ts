/** Loaded before the tests (see `bunfig.toml`). */
import { afterAll, jest, mock, setDefaultTimeout, setSystemTime } from "bun:test";
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { killChildren } from "./children";
import { isFullLevel, testTimeoutMs } from "./level";

// No test may use this machine's AWS credentials, or ask a cloud metadata service for some. Tests use mocks on loopback.
for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
process.env["AWS_EC2_METADATA_DISABLED"] = "true";

setDefaultTimeout(testTimeoutMs(isFullLevel));

// A fixed seed makes property tests reproducible.
fc.configureGlobal({ seed: Number(process.env["KEELSON_PROPERTY_SEED"] ?? 1) });

// `bun test` calls no "exit" listeners.
afterAll(killChildren);

// `npm test` runs several files in one process, and this hook runs after each file.
afterAll(() => {
  mock.restore();
  jest.useRealTimers();
  setSystemTime();
});

// Plain `bun test` has no runner that removes its temporary files.
if (process.env["TEST_SUITE"] === undefined && process.env["KEELSON_TEST_KEEP"] === undefined) {
  const parent = tmpdir();
  const scratch = mkdtempSync(join(parent, "keelson-"));
  // Some tests run programs as another user.
  chmodSync(scratch, 0o711);
  process.env["TMPDIR"] = scratch;
  afterAll(() => {
    process.env["TMPDIR"] = parent;
    rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
  });
}
