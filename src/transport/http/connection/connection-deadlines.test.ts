import { expect, test } from "bun:test";
import type { ServerResponse } from "node:http";
import { Duplex } from "node:stream";
import { runHttpServer } from "../test-support";
import { ConnectionDeadlines, timeoutsDefault } from "./connection-deadlines";

test("only a connection that has been idle long enough is evicted, regardless of its age", () => {
  const deadlines = new ConnectionDeadlines(timeoutsDefault);
  const [served, resting] = [new Duplex(), new Duplex()];
  deadlines.set(served, Infinity);
  deadlines.setIdle(resting);
  expect(deadlines.closeIdle(60_000)).toBe(false);
  expect(deadlines.closeIdle(0)).toBe(true);
  expect([served, resting].map(({ destroyed }) => destroyed)).toEqual([false, true]);
  expect(deadlines.closeIdle(0)).toBe(false);
  deadlines.forget(served);
});

test("connections between requests can be evicted, but not one that awaits a response", async () => {
  const asked: ServerResponse[] = [];
  const httpServer = await runHttpServer(
    {},
    { rest: { owns: () => true, handle: async (_request, response) => void asked.push(response) } },
  );
  /** Waits for the next request and returns its response, which the test can finish later. */
  const next = async (): Promise<ServerResponse> => {
    while (asked.length === 0) await Bun.sleep(5);
    return asked.shift()!;
  };
  const answer = httpServer.raw("GET /a HTTP/1.1\r\nHost: x\r\n\r\n");
  const response = await next();
  expect(httpServer.closeIdle(0)).toBe(false);
  const finished = new Promise((resolve) => response.on("close", resolve));
  response.end("late");
  await finished;
  expect(httpServer.closeIdle(0)).toBe(true);
  expect(await answer).toContain("late");
  await httpServer.close();
});
