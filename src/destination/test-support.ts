/** Shared by the tests of `BucketStore` with a mock and with MinIO. */
import { expect, spyOn } from "bun:test";
import { randomBytes } from "node:crypto";
import { BucketStore } from "./bucket-store";
import { readWhole } from "./checked";
import type { S3Access } from "./s3-access";
import type { Store } from "./store";

export const placeIn = (bucket: string) =>
  ({ kind: "bucket", text: `s3://${bucket}/a=b`, bucket, prefix: "a=b/" }) as const;
export const keys = { region: "us-east-1", accessKeyId: "id", secretAccessKey: "secret", sessionToken: "" };
export const storeAt = (endpoint: string, more: Partial<S3Access> = {}, bucket = "backups") =>
  new BucketStore(placeIn(bucket), () => ({ ...keys, ...more, endpoint }));
export const small = Buffer.from("manifest");
export const large = randomBytes(8 * 1024 ** 2 + 1);

export async function expectRoundTrip(store: Store, content: Buffer): Promise<void> {
  await store.write("file", [content]);
  expect((await readWhole(store, "file", Infinity)).equals(content)).toBe(true);
  expect(await store.list("")).toEqual(["file"]);
  expect(await store.size?.("file")).toBe(content.length);
  await store.remove("file");
  expect(await store.list("")).toEqual([]);
  await store.remove("file");
}

/** Sends all requests to a server on loopback, and keeps their Host header. So no name has to be resolved. */
export function routeTo(origin: string) {
  const send = globalThis.fetch;
  const routed = (given: string, init: RequestInit) => {
    const { host, pathname, search } = new URL(given);
    const headers = { ...new Headers(init.headers).toJSON(), host };
    return send(origin + pathname + search, { ...init, headers });
  };
  return spyOn(globalThis, "fetch").mockImplementation(routed as typeof fetch);
}
