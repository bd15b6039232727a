import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { fetchMember, fetchServer } from "./direct-fetch";

const directory = mkdtempSync(join(tmpdir(), "keelson-fetch-"));
const answerWith = (text: string) => (request: Request) =>
  new Response(`${text} ${new URL(request.url).pathname}`);
const server = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: answerWith("direct") });
const socket = Bun.serve({ unix: join(directory, "a.sock"), fetch: answerWith("socket") });
const proxy = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: answerWith("proxied") });
const names = ["http_proxy", "HTTP_PROXY", "no_proxy", "NO_PROXY"] as const;
const before = names.map((name) => process.env[name]);

beforeAll(() => {
  for (const name of names) delete process.env[name];
  process.env["http_proxy"] = `http://127.0.0.1:${proxy.port}`;
});
afterAll(async () => {
  names.forEach((name, at) => {
    const value = before[at];
    if (value === undefined) delete process.env[name];
    else process.env[name] = value;
  });
  await Promise.all([server, socket, proxy].map((one) => one.stop(true)));
  rmSync(directory, { recursive: true });
});

const text = async (answer: Promise<Response>): Promise<string> => (await answer).text();

test("requests to a member bypass the proxy for every kind of URL", async () => {
  expect(await text(fetchMember(`http://127.0.0.1:${server.port}/`, "/health"))).toBe("direct /health");
  expect(await text(fetchMember(`unix://${directory}/a.sock`, "/health"))).toBe("socket /health");
});

test("a local server is reached directly, and a remote one follows the proxy variables", async () => {
  for (const host of ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]"])
    expect(await text(fetchServer(`http://${host}:${server.port}`, "/x"))).toBe("direct /x");
  expect(await text(fetchServer(`unix://${directory}/a.sock`, "/x"))).toBe("socket /x");
  // The system refuses to connect to this address, so an answer can only come from the proxy.
  const far = "http://255.255.255.255:1";
  expect(await text(fetchServer(far, "/x"))).toBe("proxied /x");
  process.env["no_proxy"] = "255.255.255.255";
  const answer = await fetchServer(far, "/x").catch(() => "refused by the system");
  expect(answer).toBe("refused by the system");
});
