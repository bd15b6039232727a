import { expect, test } from "bun:test";
import { openRequestsMax } from "../base/limits";
import { CapturingLogger } from "../base/test-support";
import type { ApiServices } from "../service/services";
import { RestApi } from "./rest";

test("the waiters of locks have a limit of their own, so a holder can still release its lock", async () => {
  const waits = Promise.withResolvers<object>();
  const services = {
    lock: { acquire: () => waits.promise },
    kv: { deleteRange: async () => ({ deleted: 1n, header: { revision: 7n } }) },
  };
  const api = new RestApi({ services: services as unknown as ApiServices, log: new CapturingLogger() });
  const statusOf = async (method: string, target: string, body = ""): Promise<number> => {
    const header = (name: string) => (name === "content-type" ? "application/json" : undefined);
    return (await api.ask({ method, target, header, readBody: () => Buffer.from(body), onClose() {} }))
      .status;
  };
  const acquire = () => statusOf("POST", "/api/v1/locks/a", '{"lease":"5"}');
  const waiters = Array.from({ length: openRequestsMax }, acquire);
  expect(await acquire()).toBe(429);
  expect(await statusOf("DELETE", "/api/v1/locks/a?lease=6")).toBe(200);
  waits.resolve({ kind: "removed" });
  expect(new Set(await Promise.all(waiters))).toEqual(new Set([409]));
  expect(await acquire()).toBe(409);
});
