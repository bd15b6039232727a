import { expect, test } from "bun:test";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { authToken } from "./auth-token";

const keyFile = join(scratchDir("auth-token"), "p384.pem");
const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-384" });
writeFileSync(keyFile, privateKey.export({ type: "sec1", format: "pem" }));

test.each([
  ["sign-method=ES384", []],
  ["sign-method=ES256", ["set sign-method=ES384"]],
  ["sign-method=ES384,tll=10m", ['the unknown option "tll" is ignored']],
])("--auth-token with %s is accepted, with the warnings %j", (options, expected) => {
  const warnings: string[] = [];
  const settings = authToken.parse(`jwt,priv-key=${keyFile},${options}`, (warning) => warnings.push(warning));
  expect(settings?.privateKeyFile).toBe(keyFile);
  expect(warnings).toEqual(expected.map((text) => expect.stringContaining(text)));
});

test.each([
  ["ttl10m", 'the option "ttl10m" has no "="; use name=value'],
  ["ttl=1m,ttl=2m", '"ttl" is specified more than once; specify it once'],
])("--auth-token with %s is refused, as in etcd", (options, text) => {
  expect(() => authToken.parse(`jwt,sign-method=ES384,priv-key=${keyFile},${options}`)).toThrow(text);
});
