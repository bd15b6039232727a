import { expect, test } from "bun:test";
import { Remote } from "./inspect/remote";
import { followJob } from "./rest-job";

const job = (state: string, more = {}) => Response.json({ state, progress: { done: 1, total: 2 }, ...more });

async function follow(respond: (method: string, count: number) => Response) {
  let count = 0;
  await using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ method }) => respond(method, ++count),
  });
  const remote = new Remote({ endpoints: [server.url.origin] }, 60_000, true);
  const started = { remote, client: remote.clients()[0]!, id: "j-1" };
  return await followJob(started, { what: "the copy", ifIncomplete: "keys remain", checkWith: "look" });
}

test("returns the result, also after a temporary error", async () => {
  const responses = [job("running"), new Response("", { status: 503 }), job("done", { result: 7 })];
  expect(await follow((_, count) => responses[count - 1]!)).toBe(7);
});

test("reports a failure, and escapes the member's text", async () => {
  await expect(follow(() => job("failed", { error: "disk\x1b full." }))).rejects.toMatchObject({
    exitCode: 1,
    message: "the copy failed: disk\\x1b full; keys remain",
  });
});

test("does not report a forgotten job as failed", async () => {
  const problem = { type: "urn:keelson:problem:not-found", detail: "Job not found." };
  await expect(follow(() => Response.json(problem, { status: 404 }))).rejects.toThrow(
    /^the outcome of the copy is unknown: .*; check with look$/,
  );
});

test.each([
  ["canceled", { exitCode: 130, message: "the copy was canceled; keys remain" }],
  ["done", "completed"],
])("Ctrl+C cancels the job, which ends as %s", async (state, expected) => {
  const outcome = await follow((method) => {
    if (method === "DELETE") return job(state, { result: "completed" });
    process.listeners("SIGINT").at(-1)!("SIGINT");
    return job("running");
  }).catch(({ exitCode, message }) => ({ exitCode, message }));
  expect(outcome).toEqual(expected);
});
