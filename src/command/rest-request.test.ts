import { expect, test } from "bun:test";
import { plainRoutes } from "../client/test-support";
import { loadCommand } from "./commands";
import { runCaptured } from "./framework/test-support";

/** Runs a command that sends one POST. The first endpoint fails, and the second counts its requests. */
async function putAfter(failure: Response) {
  let repeated = 0;
  const serve = (fetch: () => Response) =>
    Bun.serve({ hostname: "127.0.0.1", port: 0, routes: plainRoutes, fetch });
  await using first = serve(() => failure);
  await using second = serve(() => Response.json({ revision: String(++repeated) }));
  const words = ["put", "key", "value", `--endpoints=${first.url.origin},${second.url.origin}`];
  const { code, error } = await runCaptured("keelson rollback", await loadCommand("rollback"), words);
  return { code, error, repeated };
}

const unavailable = (outcome: string) =>
  Response.json({ type: "urn:keelson:problem:unavailable", detail: "No leader.", outcome }, { status: 503 });

test("a write that was not applied is sent to the next member", async () => {
  expect(await putAfter(unavailable("not-applied"))).toMatchObject({ code: 0, repeated: 1 });
});

test.each([
  ["a member", unavailable("unknown")],
  ["a proxy", new Response("<h1>Gateway Timeout</h1>", { status: 504 })],
])("a write is not retried if %s reports an unknown outcome", async (_who, failure) => {
  expect(await putAfter(failure)).toEqual({
    code: 1,
    error: expect.stringContaining("may have been applied"),
    repeated: 0,
  });
});

test("--command-timeout also limits a request that has a longer default", async () => {
  await using member = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: () => Bun.sleep(2_000).then(() => Response.json({}, { status: 400 })),
  });
  const words = ["--to-revision=2", "--command-timeout=50ms", `--endpoints=${member.url.origin}`];
  expect(await runCaptured("keelson restore", await loadCommand("restore"), words)).toMatchObject({
    code: 1,
    error: expect.stringContaining("no response within --command-timeout"),
  });
});
