import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { RestHarness } from "../../test/rest/harness";
import { until } from "../../test/tools/until";

test("the console reports an exhausted quota only when writes are rejected", async () => {
  const quotaBytes = 4 * 1024 ** 2;
  const harness = await RestHarness.start([`--quota-backend-bytes=${quotaBytes}`]);
  try {
    const { state } = harness.server.member;
    let keys = 0;
    const put = async () => (await harness.ask("PUT", `/kv/${keys++}`, { body: randomBytes(8_000) })).status;
    const page = async () => (await fetch(`${harness.url}/ui/space`)).text();
    const exhausted = "The database quota is exhausted";

    while (state.fileBytes < quotaBytes) expect(await put()).toBeLessThan(300);
    // Pretend that the database has inherited an allowance from 0.4.0. It may then exceed the quota by an eighth.
    Object.defineProperty(state.conversion, "lateBytes", { value: 100 * quotaBytes });
    while (state.fileBytes < 1.05 * quotaBytes) expect(await put()).toBeLessThan(300);
    await until("the page has the size", async () => /10\d % of the/.test(await page()));
    expect(await page()).not.toContain(exhausted);

    while ((await put()) < 300) expect(state.fileBytes).toBeLessThan(1.15 * quotaBytes);
    await until("the page reports the quota", async () => (await page()).includes(exhausted));
  } finally {
    await harness.stop();
  }
});
