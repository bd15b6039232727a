/**
 * Tests how paths reach the operations. Keys must arrive as they were written, and idempotency hashes
 * must be the same on all members.
 */
import { expect, test } from "bun:test";
import { createHash } from "node:crypto";
import { slowTest } from "../../test/tools/slow-test";
import type { Idempotency } from "../base/domain/idempotency";
import { CapturingLogger } from "../base/test-support";
import type { ApiServices } from "../service/services";
import type { Answer } from "../api/http/answer";
import { operations } from "./operations/all";
import { RestApi } from "./rest";

const puts: { readonly key: string; readonly idempotency: Idempotency | undefined }[] = [];
const kv = {
  putVersion(message: { key: Uint8Array }, { idempotency }: { idempotency?: Idempotency }) {
    puts.push({ key: Buffer.from(message.key).toString("latin1"), idempotency });
    return Promise.resolve({ revision: 5, version: 1 });
  },
};
const api = new RestApi({ services: { kv } as unknown as ApiServices, log: new CapturingLogger() });

function ask(method: string, target: string, headers: Record<string, string> = {}): Promise<Answer> {
  return api.ask({
    method,
    target,
    header: (name) => headers[name],
    readBody: () => Buffer.from("value"),
    onClose() {},
  });
}

test("a key arrives unchanged, also in an absolute-form target", async () => {
  for (const [written, key] of [
    ["a//b/", "a//b/"],
    ["/a", "/a"],
    ["a%2Fb%2f", "a/b/"],
    ["%ff%00+*:b", "\xff\x00+*:b"],
    ["a.b/...", "a.b/..."],
  ] as const) {
    for (const target of [`/api/v1/kv/${written}`, `http://localhost:1/api/v1/kv/${written}?`]) {
      expect([target, (await ask("PUT", target)).status]).toEqual([target, 201]);
      expect(puts.at(-1)?.key).toBe(key);
    }
  }
});

test("members of every version identify a retried write in the same way", async () => {
  await ask("PUT", "/api/v1/kv/a%2Fb/c?lease=5", { "idempotency-key": "k" });
  const hashed = "putKey\n/kv/_\na%2Fb/c\nlease=5\nif-match:\nif-none-match:\nvalue";
  expect(Buffer.from(puts.at(-1)!.idempotency!.requestHash).toString("hex")).toBe(
    createHash("sha256").update(hashed).digest("hex"),
  );
});

test("an unsupported method is rejected with the list of allowed methods", async () => {
  for (const [target, allow] of [
    ["/kv/a", "GET, HEAD, PUT, DELETE"],
    ["/keys", "GET, HEAD, DELETE"],
    ["/members/1/promote", "POST"],
    ["/openapi.json", "GET, HEAD"],
  ] as const) {
    for (const method of ["PATCH", "QUERY"]) {
      const { status, headers } = await ask(method, `/api/v1${target}`);
      expect([method, target, status, headers["allow"]]).toEqual([method, target, 405, allow]);
    }
    expect((await api.methodsOf(`/api/v1${target}`)).join(", ")).toBe(allow);
  }
  for (const target of ["*", "/api/v1", "/api/v1/", "/api/v1/keys/", "/api/v2/keys", "/api/v1/kv"]) {
    expect([target, (await ask("GET", target)).status]).toEqual([target, 404]);
    expect(await api.methodsOf(target)).toEqual([]);
  }
});

test("a method that a path lacks does not reach the operation of another path", async () => {
  for (const [path, declared] of Map.groupBy(operations, (operation) => operation.path)) {
    for (const method of ["GET", "PUT", "POST", "DELETE"]) {
      if (declared.some((operation) => operation.method === method)) continue;
      const { status } = await ask(method, `/api/v1${path.replaceAll(/\{\w+\}/g, "1")}`);
      expect([method, path, status]).toEqual([method, path, 405]);
    }
  }
});

test("a path is not normalized during routing", async () => {
  for (const [path, status, type] of [
    ["/history/a/../../openapi.json", 400, "dot-segment"],
    ["/history/%2e%2E/openapi.json", 400, "dot-segment"],
    ["/leases/..", 400, "bad-parameter"],
    ["/./openapi.json", 404, "not-found"],
    ["/x\\..\\openapi.json", 404, "not-found"],
    ["/openapi.json#x", 404, "not-found"],
    ["/open\tapi.json", 404, "not-found"],
    ["/../../swagger", 404, "not-found"],
  ] as const) {
    const answer = await ask("GET", `/api/v1${path}`);
    const text = Buffer.from(answer.body as Uint8Array).toString();
    expect([path, answer.status, text]).toEqual([path, status, expect.stringContaining(`:${type}"`)]);
  }
});

slowTest("the pages of the OpenAPI plugin are not served", async () => {
  const fresh = new RestApi({ services: {} as ApiServices, log: new CapturingLogger() });
  expect(await fresh.document()).toContain('"/api/v1/kv/{key}"');
  for (const path of ["/swagger", "/swagger/json"])
    expect(await fresh.methodsOf(`/api/v1${path}`)).toEqual([]);
});

slowTest("the OpenAPI document is written without compiling code from strings", () => {
  const program = `
    import { writeDocument } from "./openapi";
    import { operations } from "./operations/all";
    console.log(Object.keys(JSON.parse(await writeDocument(operations)).paths).join());`;
  const { stdout, stderr } = Bun.spawnSync(
    [process.execPath, "--disallow-code-generation-from-strings", "--eval", program],
    { cwd: import.meta.dir },
  );
  expect(stderr.toString()).toBe("");
  expect(stdout.toString()).toContain("/api/v1/kv/{key}");
});

slowTest("the OpenAPI document is not written on the main thread", async () => {
  await new RestApi({ services: {} as ApiServices, log: new CapturingLogger() }).document();
  const loaded = (name: string) => Object.keys(require.cache).some((path) => path.includes(name));
  expect([loaded("/elysia/"), loaded("@elysiajs/swagger")]).toEqual([true, false]);
});
