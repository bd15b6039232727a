import { expect, test } from "bun:test";
import { startS3 } from "../../test/tools/s3";
import { expectRoundTrip, large, routeTo, small, storeAt } from "./test-support";

test("MinIO accepts uploads to a bucket with Object Lock, and virtual-hosted requests", async () => {
  const { access, stop } = await startS3();
  try {
    for (const content of [Buffer.alloc(0), large])
      await expectRoundTrip(storeAt(access.endpoint, access, "locked"), content);
    using route = routeTo(access.endpoint);
    await expectRoundTrip(storeAt("http://s3.localhost", { ...access, addressingStyle: "virtual" }), small);
    expect(route.mock.calls[0]![0]).toBe("http://backups.s3.localhost/a%3Db/file");
  } finally {
    stop();
  }
});
