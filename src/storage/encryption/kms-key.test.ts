/** Plugins that misbehave. `test/compat/kms.test.ts` uses a real one. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { EncryptionKeyError } from "../../base/crypto/data-keys";
import { GrpcCode, StoreError } from "../../base/errors";
import type { KmsClient } from "../../client/kms-client";
import { KmsKey } from "./kms-key";
import { MasterKeyUnavailableError } from "./master-key";

const plaintext = randomBytes(32);
const wrapped = { keyId: "kms:a", ciphertext: Buffer.from("wrapped") };
const responses = {
  status: { version: "v2", healthz: "ok", keyId: "a" },
  encrypt: { keyId: "a", ciphertext: wrapped.ciphertext, annotations: {} },
  decrypt: { plaintext },
};
type Changes = Partial<Record<keyof typeof responses, object>>;

function keyWith(changes: Changes): KmsKey {
  const call = async (name: keyof typeof responses): Promise<object> => {
    if (changes[name] instanceof Error) throw changes[name];
    return { ...responses[name], ...changes[name] };
  };
  return new KmsKey({ call: call as KmsClient["call"] }, "--flag");
}

const denied = new StoreError(GrpcCode.unknown, "access denied");
const down = new StoreError(GrpcCode.unavailable, "cannot connect");

async function outcomeOf(work: Promise<unknown>): Promise<string> {
  const error = await work.catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(EncryptionKeyError);
  return `${error instanceof MasterKeyUnavailableError ? "waits" : "refuses"} ${(error as Error).message}`;
}

test.each<[Changes, string]>([
  [{ status: { healthz: "no credentials" } }, "waits --flag: the plugin is unhealthy: no credentials"],
  [{ status: { version: "v1beta1" } }, "refuses --flag is not a KMS v2 plugin"],
  [{ status: new StoreError(GrpcCode.unimplemented, "") }, "refuses --flag is not a KMS v2 plugin"],
  [{ status: { keyId: "" }, encrypt: { keyId: "" } }, "waits --flag: the plugin's key_id is empty"],
  [{ encrypt: { keyId: "b" } }, "waits --flag: Encrypt and Status return different key IDs"],
  [
    { encrypt: new Error(`bad input ${plaintext.toBase64()}`) },
    "waits --flag: Encrypt failed: bad input [hidden]",
  ],
  [{ decrypt: denied }, "waits --flag: Decrypt failed: access denied"],
  [
    { decrypt: { plaintext: randomBytes(32) } },
    "waits --flag: Decrypt does not return the plaintext that was passed to Encrypt",
  ],
])("nothing is wrapped unless it can be unwrapped (%#)", async (changes, outcome) => {
  expect(await outcomeOf(keyWith(changes).wrap(plaintext))).toStartWith(outcome);
});

test.each<[Changes, string]>([
  [{ decrypt: down, status: { keyId: "b" } }, "waits --flag: cannot connect"],
  [{ decrypt: denied }, "waits --flag: Decrypt failed: access denied"],
  [
    { decrypt: denied, status: { keyId: "b", healthz: "down" } },
    "waits --flag: the plugin is unhealthy: down",
  ],
  [
    { decrypt: denied, status: { keyId: "b" } },
    "refuses --flag provides key kms:b (Decrypt failed: access denied)",
  ],
])("only a healthy plugin with another key counts as the wrong key (%#)", async (changes, outcome) => {
  expect(await outcomeOf(keyWith(changes).unwrap(wrapped))).toBe(outcome);
});

test("unwrapping needs no status call, and a local key does not call the plugin", async () => {
  expect(await keyWith({ status: down }).unwrap(wrapped)).toEqual(plaintext);
  expect(await keyWith({}).unwrap({ ...wrapped, keyId: "0123456789abcdef" })).toBeUndefined();
});
