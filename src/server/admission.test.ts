import { afterAll, beforeAll, expect, mock, spyOn, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Admission } from "../api/admission";
import { callOnce } from "../client/test-support";
import { refuse, StoreError } from "../base/errors";
import { RestHarness } from "../../test/rest/harness";
import { scratchDir } from "../../test/tools/server";

const token = "a-token-of-more-than-sixteen-characters";
const judged: string[] = [];
let server: RestHarness;

beforeAll(async () => {
  const file = join(scratchDir("admission"), "token");
  writeFileSync(file, token);
  server = await RestHarness.start([`--admin-token-file=${file}`]);
  // Callers have no permission at all.
  spyOn(Admission.prototype, "admitRpc").mockImplementation(({ method }, { kind }) => {
    judged.push(`${kind} ${method.permission}`);
    throw refuse("permissionDenied");
  });
  spyOn(Admission.prototype, "admit").mockImplementation(({ permission }, { kind }) => {
    judged.push(`${kind} ${permission}`);
    throw refuse("permissionDenied");
  });
});
afterAll(async () => {
  mock.restore();
  await server.stop();
});

async function asked(path: string, init: RequestInit = {}): Promise<string> {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const { status } = await fetch(server.url + path, { headers, ...init });
  return `${status} ${judged.splice(0).join(", ")}`;
}

test("every API uses the same admission check, and passes the caller's identity", async () => {
  const put = callOnce(server.url, "put", { key: Buffer.from("a") }, 5_000);
  const refused = await put.catch((error: unknown) => error as StoreError);
  expect(refused).toMatchObject({ message: refuse("permissionDenied").message });
  expect(judged.splice(0)).toEqual(["nobody write"]);
  expect(await asked("/v3/kv/put", { method: "POST", body: '{"key":"YQ=="}' })).toBe("403 nobody write");
  // The second request uses the same connection and headers, so its token is not checked again.
  for (let i = 0; i < 2; i++) expect(await asked("/api/v1/kv/a")).toBe("403 admin read");
  expect(await asked("/api/v1/members")).toBe("403 admin user");
  // After the page itself, each link of the error page is judged, to leave out what is forbidden.
  expect(await asked("/ui/members")).toMatch(/^403 admin user(, admin \w+)*$/);
  expect(await asked("/ui/members/add")).toMatch(/^403 admin root(, admin \w+)*$/);
  expect(await asked("/ui/live?page=/ui/snapshots")).toMatch(/^403 admin root(, admin \w+)*$/);
});
