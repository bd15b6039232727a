import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { WorkerThread } from "./worker-thread";

const directory = mkdtempSync(join(tmpdir(), "keelson-worker-thread-"));
afterAll(() => rmSync(directory, { recursive: true }));

/** Its job is a list of questions, which it asks all at once. The result has each reply, or its error message. */
function askingThread() {
  const script = join(directory, "worker.ts");
  writeFileSync(
    script,
    `import { serveJobs } from ${JSON.stringify(join(import.meta.dir, "worker-thread.ts"))};
    serveJobs((questions, _tell, _unwanted, ask) =>
      Promise.all(questions.map((one) => ask(one).catch((error) => error.message))));`,
  );
  const worker = new Worker(script);
  return { worker, thread: new WorkerThread<number[]>(worker) };
}

test("each question of a job gets its own reply or error, in whatever order they are ready", async () => {
  const { thread } = askingThread();
  const lastAsked = Promise.withResolvers<void>();
  const double = async (question: number) => {
    if (question === 1) await lastAsked.promise;
    if (question === 2) throw new Error("not two");
    lastAsked.resolve();
    return 2 * question;
  };
  const negate = async (question: number) => -question;
  const results = Promise.all([thread.run([1, 2, 3], undefined, double), thread.run([1], undefined, negate)]);
  expect(await results.finally(() => thread.terminate())).toEqual([[2, "not two", 6], [-1]]);
});

test("a job that asks after its thread was closed gets an error, so the Worker ends", async () => {
  const { worker, thread } = askingThread();
  const ended = new Promise((resolve) => worker.addEventListener("close", resolve));
  const running = thread.run([1], undefined, () => new Promise(() => {})).catch(String);
  thread.close("closed");
  expect(await running).toBe("Error: closed");
  await ended;
});
