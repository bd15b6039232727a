import { expect, test } from "bun:test";
import { Admission } from "../api/admission";
import { CapturingLogger } from "../base/test-support";
import { RestApi } from "./rest";
import type { ApiServices } from "../service/services";

test("a learner serves serializable reads for every spelling of true", async () => {
  const kv = { getKey: () => Promise.resolve({ revision: 5, kv: undefined }) };
  const rights = { of: () => ({ read: () => false }) };
  const api = new RestApi({
    services: { kv, rights } as unknown as ApiServices,
    log: new CapturingLogger(),
    admission: new Admission({ isLearner: () => true, leaderKnown: () => true }),
  });
  const ask = async (query: string): Promise<number> =>
    (
      await api.ask({
        method: "GET",
        target: `/api/v1/kv/a?${query}`,
        header: () => undefined,
        readBody: () => new Uint8Array(0),
        onClose() {},
      })
    ).status;
  for (const yes of ["serializable", "serializable=true", "serializable=True", "serializable=%74rue"])
    expect(await ask(yes)).toBe(404);
  for (const no of ["", "serializable=false", "valueserializable"]) expect(await ask(no)).toBe(503);
});
