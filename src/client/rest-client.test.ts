import { expect, test } from "bun:test";
import { RestClient, type RestOptions, RestUnreachable } from "./rest-client";
import { plainRoutes } from "./test-support";

const serve = (fetch: (request: Request) => Response | Promise<Response>) =>
  Bun.serve({ port: 0, hostname: "127.0.0.1", routes: plainRoutes, fetch });
const clientOf = ({ url }: { url: URL }, options: Partial<RestOptions> = {}) =>
  new RestClient(url.origin, { authorization: "Bearer t", tls: undefined, timeoutMs: 60_000, ...options });

test("a request carries the authorization and its JSON body", async () => {
  using server = serve(async (request) =>
    Response.json([
      new URL(request.url).pathname,
      request.headers.get("authorization"),
      await request.json(),
    ]),
  );
  const { body, problem } = await clientOf(server).request("POST", "/snapshots", { keep: true });
  expect(body).toEqual(["/api/v1/snapshots", "Bearer t", { keep: true }]);
  expect(problem).toBeUndefined();
});

test("neither an error response nor a page of another server is returned as a body", async () => {
  using server = serve(({ url }) =>
    url.endsWith("/page") ? new Response("<html>") : Response.json({ detail: "no" }, { status: 403 }),
  );
  const client = clientOf(server);
  expect(await client.request("GET", "/page")).toEqual({
    status: 200,
    text: "<html>",
    body: undefined,
    problem: undefined,
  });
  expect(await client.request("GET", "/x")).toMatchObject({ body: undefined, problem: { detail: "no" } });
});

test("an unanswered request fails on timeout or when the client's signal is aborted", async () => {
  using server = serve(() => new Promise(() => {}));
  for (const options of [{ timeoutMs: 20 }, { signal: AbortSignal.timeout(20) }]) {
    const error = await clientOf(server, options)
      .request("GET", "/x")
      .catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(RestUnreachable);
    expect(error).toMatchObject({ wasAborted: true });
  }
});
