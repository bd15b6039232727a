import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseJobError, JobThread } from "./job-thread";

const directory = mkdtempSync(join(tmpdir(), "keelson-job-thread-"));
afterAll(() => rmSync(directory, { recursive: true }));

test.each([
  ["exits silently", "process.exit(0)"],
  ["fails outside its job", 'setTimeout(() => { throw new Error("out of nowhere"); })'],
])("pending and later requests fail when a Worker %s", async (_name, end) => {
  const script = join(directory, "worker.ts");
  writeFileSync(script, `self.addEventListener("message", () => { ${end}; });`);
  const thread = new JobThread<string>(new Worker(script));
  const failureOf = (run: Promise<unknown>): Promise<unknown> => run.catch((error: unknown) => error);
  const [first, second] = [failureOf(thread.run("a")), failureOf(thread.run("b"))];
  expect(await first).toBeInstanceOf(DatabaseJobError);
  expect(await second).toBeInstanceOf(DatabaseJobError);
  expect(await failureOf(thread.run("c"))).toBeInstanceOf(DatabaseJobError);
  thread.close("it is over");
});
