/** Validates one run, then corrupts its history to check that each validation can fail. */
import { beforeAll, expect, test } from "bun:test";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import { scratchDir } from "../../tools/server";
import { expectSuccess, type History, record, validate } from "./history";

let history: History;

beforeAll(async () => {
  history = await record("etcd", "a killed leader");
});

function copyOfHistory(): History {
  const directory = scratchDir("falsified");
  cpSync(join(history.directory, "clients"), join(directory, "clients"), { recursive: true });
  return { ...history, directory };
}

test("etcd's traffic with a killed leader passes all three validations", async () => {
  expectSuccess(await validate(history));
});

/** The entries precede the fault, so their clients know the outcome, and linearization does not depend on them. */
const withoutTenEntries = () => history.requests.toSpliced(100, 10);

test("with ten log entries removed, the run fails", async () => {
  const run = validate({ ...copyOfHistory(), requests: withoutTenEntries() }).then(expectSuccess);
  // etcd panics if the first watch that it checks goes beyond the end of the log.
  await expect(run).rejects.toThrow(/Failure|panic: requested revision \d+, higher than observed/);
});

test("the validations of watches and of serializable reads each notice the removed entries", async () => {
  // Later writes, which no client has seen, prevent that panic.
  const later = history.requests.map(() => ({ put: { key: btoa("later") } }));
  const { results } = await validate({ ...copyOfHistory(), requests: [...withoutTenEntries(), ...later] });
  expect(results.watch).toStartWith("Failure");
  expect(results.serializable).toStartWith("Failure");
});

test("with responses at a wrong revision, linearization fails, and the other validations count as skipped", async () => {
  const copy = copyOfHistory();
  for (const file of new Glob("**/operations.json").scanSync({ cwd: copy.directory, absolute: true }))
    writeFileSync(file, readFileSync(file, "utf8").replaceAll(/"Revision": ?20\b/g, '"Revision":10'));
  const { results } = await validate(copy);
  expect(results).toMatchObject({
    linearization: "Failure: illegal",
    watch: "Skipped",
    serializable: "Skipped",
  });
});

test.each([
  { linearization: "Timeout" },
  { linearization: "DeadlineExceeded: deadline exceeded" },
  { watch: "Skipped" },
  { serializable: "Skipped" },
])("%j is not a pass", (change) => {
  const results = {
    assumptions: "Success",
    linearization: "Success",
    watch: "Success",
    serializable: "Success",
  };
  const counts = { succeeded: 900, failed: 0, persisted: 900, watchEvents: 900, readsAtRevision: 90 };
  expectSuccess({ results, counts });
  expect(() => expectSuccess({ results: { ...results, ...change }, counts })).toThrow();
});
