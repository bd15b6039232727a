import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { s3Error, startS3Mock } from "../../test/tools/s3-mock";
import { keelsonCommand, scratchDir } from "../../test/tools/server";
import { TestCa } from "../transport/tls/test-support";
import { BucketStore } from "./bucket-store";
import { s3AccessProvider } from "./s3-access";
import { expectRoundTrip, keys, large, placeIn, routeTo, small, storeAt } from "./test-support";

test("uploads have checksums, and work with an endpoint path, odd upload ids and a long session token", async () => {
  using s3 = startS3Mock({ basePath: "/storage/v1/s3" });
  const sessionToken = "t+/=".repeat(2_000);
  const store = storeAt(s3.endpoint, { sessionToken });
  for (const content of [small, large]) await expectRoundTrip(store, content);
  expect(s3.requests.every(({ headers }) => headers.get("x-amz-security-token") === sessionToken)).toBe(true);
});

test("the read-back of a large upload outlasts more errors than an ordinary request", async () => {
  let errorsLeft = 6;
  using s3 = startS3Mock({
    intercept: ({ method }) => (method === "GET" && errorsLeft-- > 0 ? s3Error(503, "SlowDown") : undefined),
  });
  await expectRoundTrip(storeAt(s3.endpoint), large);
  expect(errorsLeft).toBeLessThan(0);
});

test("the parts of a very large file are large enough for the limit of 10,000", async () => {
  using s3 = startS3Mock();
  const content = Buffer.concat([large, large]);
  await storeAt(s3.endpoint).write("file", [content], 100e9);
  const first = s3.requests.find(({ url }) => url.includes("partNumber=1"));
  expect(Number(first!.headers.get("content-length"))).toBeWithin(100e9 / 10_000, 100e9 / 8_000);
  expect([...s3.objects.values()].map((object) => object.equals(content))).toEqual([true]);
});

test("a store that refuses bucket names in the path is addressed by host name", async () => {
  using s3 = startS3Mock({ virtualHostOnly: true });
  using route = routeTo(s3.endpoint);
  await expectRoundTrip(storeAt("http://s3.localhost"), small);
  expect(route.mock.calls.filter(([url]) => String(url).startsWith("http://s3."))).toHaveLength(1);
  await expect(storeAt("http://s3.localhost", { addressingStyle: "path" }).list("")).rejects.toThrow(
    "--s3-addressing-style virtual",
  );
});

test("AWS_CA_BUNDLE names the CA of the server", async () => {
  const authority = new TestCa(scratchDir("s3-ca"), "ca");
  const { certFile, keyFile } = authority.issue("s3");
  using s3 = startS3Mock({
    tls: { cert: readFileSync(certFile, "utf8"), key: readFileSync(keyFile, "utf8") },
  });
  const storeWith = (AWS_CA_BUNDLE: string) => {
    const settings = { endpoint: s3.endpoint, region: undefined, credentialsFile: undefined };
    const environment = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret", AWS_CA_BUNDLE };
    return new BucketStore(placeIn("backups"), s3AccessProvider(settings, environment));
  };
  await expectRoundTrip(storeWith(authority.caFile), large);
  for (const { headers } of s3.requests) expect(headers.get("user-agent")).toStartWith("keelson/");
  await expect(storeWith("").list("")).rejects.toThrow("set AWS_CA_BUNDLE to its CA");
  await expect(storeWith(`${authority.caFile}.missing`).list("")).rejects.toThrow(
    /AWS_CA_BUNDLE: .*\.missing/,
  );

  // A pipe without a writer blocks its reader, as a hung file system does.
  const pipe = `${authority.caFile}.pipe`;
  expect(Bun.spawnSync(["mkfifo", pipe]).exitCode).toBe(0);
  const listed = storeWith(pipe).list("none");
  expect(await Promise.race([listed, Bun.sleep(100)])).toBeUndefined();
  await writeFile(pipe, readFileSync(authority.caFile));
  expect(await listed).toEqual([]);
});

test("a listing reads every page, and an incomplete response is an error", async () => {
  let answer: Response | undefined;
  using s3 = startS3Mock({ intercept: () => answer?.clone() as Response | undefined });
  const store = storeAt(s3.endpoint);
  const names = ["1", "2", "3", "4", "5&"];
  for (const name of names) await store.write(`log/${name}`, [small]);
  expect(await store.list("log")).toEqual(names);
  for (const [response, problem] of [
    [new Response("<html>Sign in</html>"), "did not return a valid S3 response"],
    [s3Error(404, "NoSuchKey"), "does not include the bucket"],
    [new Response("<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"), "truncated list"],
    [s3Error(301, "PermanentRedirect", { "x-amz-bucket-region": "eu-west-3" }), "--s3-region eu-west-3"],
  ] as const) {
    answer = response;
    await expect(store.list("log")).rejects.toThrow(problem);
  }
});

test("a transient failure is retried, and expired credentials are renewed", async () => {
  const failures = [s3Error(503, "SlowDown"), s3Error(400, "ExpiredToken")];
  using s3 = startS3Mock({ intercept: () => failures.shift() });
  const access = (renew = false) => ({ ...keys, endpoint: s3.endpoint, sessionToken: renew ? "new" : "old" });
  await new BucketStore(placeIn("backups"), access).write("file", [small]);
  expect(s3.requests.map(({ headers }) => headers.get("x-amz-security-token"))).toEqual([
    "old",
    "old",
    "new",
  ]);
});

test.each([
  [
    413,
    "raise the request size limit of the server or its proxy (in nginx, client_max_body_size) to at least 8 MiB",
  ],
  [407, "check HTTPS_PROXY"],
  [403, "denied access"],
])("a proxy's error page with status %i is explained", async (status, advice) => {
  using s3 = startS3Mock({ intercept: () => new Response("<html><hr></html>", { status }) });
  await expect(storeAt(s3.endpoint).write("file", [small])).rejects.toThrow(advice);
});

test("a multipart upload that fails is aborted, also after the status 200", async () => {
  for (const [failing, status] of [
    ["partNumber=1", 403],
    ["?uploadId", 200],
  ] as const) {
    using s3 = startS3Mock({
      intercept: ({ method, url }) =>
        method !== "DELETE" && url.includes(failing) ? s3Error(status, "AccessDenied") : undefined,
    });
    // `rejects` would wait in a nested event loop, in which each `setImmediate` takes a quarter of a second.
    expect(await storeAt(s3.endpoint).write("file", [large]).catch(String)).toContain("denied access");
    expect([s3.objects.size, s3.parts.size]).toEqual([0, 0]);
  }
});

test("snapshot commands use an instance role only if enabled by flag or environment variable", async () => {
  using s3 = startS3Mock({
    intercept(_request, { pathname }) {
      if (!pathname.startsWith("/latest/")) return undefined;
      return pathname.endsWith("/role")
        ? Response.json({ AccessKeyId: "of-role", SecretAccessKey: "secret" })
        : new Response("role");
    },
  });
  const list = async (KEELSON_S3_INSTANCE_ROLE: string, ...flags: readonly string[]): Promise<string> => {
    const env = {
      AWS_ENDPOINT_URL: s3.endpoint,
      AWS_EC2_METADATA_SERVICE_ENDPOINT: s3.endpoint,
      KEELSON_S3_INSTANCE_ROLE,
    };
    const command = [...keelsonCommand(), "snapshot", "list", ...flags, "s3://backups"];
    return Bun.spawn(command, { env, stdout: "ignore", stderr: "pipe" }).stderr.text();
  };
  expect(await list("false")).toContain("S3 credentials are required");
  expect(s3.requests).toEqual([]);
  await list("", "--s3-instance-role");
  expect(s3.requests.at(-1)!.headers.get("authorization")).toContain("Credential=of-role/");
});
