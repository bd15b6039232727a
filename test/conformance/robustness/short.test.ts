/** One run, and the proof that each validation fails if the history of that run is falsified. */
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

test("with ten log entries removed, the validations of watches and serializable reads fail", async () => {
  // These precede the fault, so their clients know the outcome, and linearization does not depend on them.
  const validation = await validate({ ...copyOfHistory(), requests: history.requests.toSpliced(100, 10) });
  expect(validation.results.watch).toStartWith("Failure");
  expect(validation.results.serializable).toStartWith("Failure");
  expect(() => expectSuccess(validation)).toThrow();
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
