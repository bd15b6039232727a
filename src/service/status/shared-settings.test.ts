import { expect, test } from "bun:test";
import { generateKeyPairSync } from "node:crypto";
import { slowTest } from "../../../test/tools/slow-test";
import { Cluster } from "../../../test/sim/cluster";
import { tokenKeyOf } from "../auth/jwt";
import { compareSharedSettings, judgeShared } from "./shared-settings";

slowTest.each([
  ["the same key", "a", "1", { state: "verified" }],
  ["another key", "b", "1", { state: "failed", text: expect.stringContaining("m1, m2 vs. m3") }],
  [
    "another flag",
    "a",
    "2",
    { advisory: true, forRoot: { text: expect.stringContaining(": --max-txn-ops.") } },
  ],
])("a member with %s is judged once it answers", (_name, key, value, expected) => {
  const cluster = new Cluster(3).start();
  const members = cluster.running();
  const start = (at: number, tokenKey: string, limit: string) => {
    const settings = [
      { name: "name", value: `${at}` },
      { name: "max-txn-ops", value: limit },
    ];
    void compareSharedSettings(members[at]!, settings, () => tokenKey);
    cluster.clock.run(6_000);
    return members[0]!.conditions.list().find(({ name }) => name === "shared-settings");
  };
  for (const at of [0, 1])
    expect(start(at, "a", "1")).toEqual({
      name: "shared-settings",
      state: "not-checked",
      text: expect.any(String),
    });
  expect(start(2, key, value)).toMatchObject(expected);
});

test("the flags of different releases are not compared", () => {
  const answers = ["1", "2"].map((version) => ({
    name: version,
    response: { version, settings: { flag: version }, tokenKey: "a" },
  }));
  expect(judgeShared(answers).state).toBe("not-checked");
});

test("a member that only verifies tokens agrees with the signer, and a secret yields only 16 bits", async () => {
  const of = (method: string, kind: "publicKey" | "privateKey", key: string) =>
    tokenKeyOf(
      { method, ttlMs: 1, publicKey: undefined, privateKey: undefined, [kind]: Buffer.from(key) },
      "salt",
    );
  const { publicKey, privateKey } = generateKeyPairSync("ed25519", {
    publicKeyEncoding: { type: "spki", format: "pem" },
    privateKeyEncoding: { type: "pkcs8", format: "pem" },
  });
  expect(await of("EdDSA", "publicKey", publicKey)).toBe(await of("EdDSA", "privateKey", privateKey));
  const value = await of("HS256", "privateKey", "one");
  expect(value).toMatch(/^HS256 [\da-f]{4}$/);
  expect(await of("HS256", "privateKey", "two")).not.toBe(value);
});
