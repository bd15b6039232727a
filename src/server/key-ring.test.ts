import { afterAll, expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GrpcCode, StoreError } from "../base/errors";
import type { Logger } from "../base/log";
import { KmsClient } from "../client/kms-client";
import type { ServerOptions } from "../config/server-options";
import { exitReasonOf } from "./process/exit-reason";
import { systemDisk } from "../storage/disk";
import { openKeyRing } from "./key-ring";

const dataDirectory = mkdtempSync(join(tmpdir(), "keelson-key-ring-"));
const key = { kind: "kms", flag: "--encryption-kms-endpoint", value: "unix:///unused" };
const options = { dataDirectory, encryption: { key } } as ServerOptions;
const open = () => openKeyRing(options, systemDisk(), { info() {}, warn() {} } as unknown as Logger);
const plugin = { keyId: "a", failures: 0 };

async function call(name: string, request: { plaintext?: Uint8Array; ciphertext?: Uint8Array }) {
  if (name === "decrypt" && plugin.failures-- > 0) throw new StoreError(GrpcCode.unknown, "try again");
  const [ciphertext, plaintext] = [request.plaintext, request.ciphertext];
  return { version: "v2", healthz: "ok", keyId: plugin.keyId, annotations: {}, ciphertext, plaintext };
}
const spies = [
  spyOn(KmsClient.prototype, "call").mockImplementation(call as unknown as KmsClient["call"]),
  spyOn(Bun, "sleep").mockResolvedValue(undefined),
];
afterAll(() => {
  for (const spy of spies) spy.mockRestore();
  rmSync(dataDirectory, { recursive: true });
});

test("a plugin with a new key counts as wrong only if Decrypt fails repeatedly", async () => {
  await open();
  Object.assign(plugin, { keyId: "b", failures: 2 });
  expect((await open()).masterKeyId).toBe("kms:b");
  Object.assign(plugin, { keyId: "c", failures: Infinity });
  await expect(open()).rejects.toThrow("provides key kms:c (Decrypt failed: try again)");
});

test("the advice for a damaged key ring does not suggest another key", async () => {
  writeFileSync(join(dataDirectory, "keyring.json"), "");
  const error = await open().catch((thrown: unknown) => thrown);
  expect(exitReasonOf(error, options)?.remedy).toStartWith("restore this file from a recent copy");
});
