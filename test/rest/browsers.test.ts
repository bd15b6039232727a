/** What pages of other sites may do where --cors lets them in. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { RestHarness } from "./harness";

const origin = "https://console.example";
let store: RestHarness;
beforeAll(async () => {
  store = await RestHarness.start([`--cors=${origin}`]);
});
afterAll(() => store.stop());

interface Described {
  readonly parameters?: readonly { readonly name: string; readonly in: string }[];
  readonly responses?: Readonly<Record<string, { readonly headers?: Readonly<Record<string, unknown>> }>>;
}

const listOf = (answer: Response, name: string): Set<string> =>
  new Set((answer.headers.get(name) ?? "").toLowerCase().split(", "));

test("CORS allows every header and method in the OpenAPI document", async () => {
  const preflight = await fetch(`${store.url}/api/v1/kv/a`, {
    method: "OPTIONS",
    headers: { origin, "access-control-request-method": "PUT", "access-control-request-headers": "if-match" },
  });
  expect(preflight.status).toBe(200);
  expect(preflight.headers.get("access-control-allow-origin")).toBe(origin);
  expect(preflight.headers.get("allow")).toContain("PUT");
  const sent = listOf(preflight, "access-control-allow-headers");
  const methods = listOf(preflight, "access-control-allow-methods");
  const read = listOf(preflight, "access-control-expose-headers");
  const document = (await store.ask("GET", "/openapi.json")).json as {
    paths: Record<string, Record<string, Described>>;
  };
  const missing: string[] = [];
  const look = (known: ReadonlySet<string>, name: string): void => {
    if (!known.has(name.toLowerCase())) missing.push(name);
  };
  let headers = 0;
  for (const operations of Object.values(document.paths)) {
    for (const [method, { parameters = [], responses = {} }] of Object.entries(operations)) {
      // Browsers let every page send HEAD.
      if (method !== "head") look(methods, method);
      for (const parameter of parameters) if (parameter.in === "header") look(sent, parameter.name);
      for (const response of Object.values(responses)) {
        for (const name in response.headers) {
          headers++;
          // That one is for proxies.
          if (name !== "X-Accel-Buffering") look(read, name);
        }
      }
    }
  }
  expect(headers).toBeGreaterThan(20);
  expect(missing).toEqual([]);
});
