/** The quota drill: a writer fills the store, and nobody acts. */
import { expect, test } from "bun:test";
import { startCluster } from "../tools/cluster";
import { until } from "../tools/until";
import { randomText } from "../tools/random-text";

test("with a retention of 10 s, a full store recovers automatically and writes continue", async () => {
  const quotaBytes = 8 * 1024 ** 2;
  const flags = [`--quota-backend-bytes=${quotaBytes}`, "--quota-compaction-keep=10s"];
  const cluster = await startCluster({ size: 3, kind: "keelson", flags });
  try {
    const valueBytes = 128 * 1024;
    const acknowledged = new Map<string, string>();
    let writes = 0;
    let attempts = 0;
    const write = async (): Promise<boolean> => {
      const { clientUrl } = cluster.members[attempts++ % 3]!;
      const [key, body] = [`key-${writes % 4}`, randomText(valueBytes)];
      const { ok, status } = await fetch(`${clientUrl}/api/v1/kv/${key}`, { method: "PUT", body });
      if (ok) {
        writes++;
        acknowledged.set(key, body);
      } else {
        expect(status).toBe(507);
        await Bun.sleep(100);
      }
      return ok;
    };
    const etcdctl = await cluster.etcdctl();
    const startedAtMs = Date.now();
    // Write without pausing: the store only fills up if writes outpace automatic compaction.
    while (await write()) expect(writes * valueBytes).toBeLessThan(20 * quotaBytes);
    await until("the alarm", async () => (await etcdctl.ok(["alarm", "list"])).includes("NOSPACE"));
    await until("writes go on", write, 60_000);
    expect(Date.now() - startedAtMs).toBeGreaterThanOrEqual(10_000);
    await until(
      "more than the quota is written",
      async () => (await write()) && writes * valueBytes > 1.5 * quotaBytes,
      60_000,
    );
    await until("no alarm", async () => (await etcdctl.ok(["alarm", "list"])) === "");
    for (const [key, value] of acknowledged)
      expect(await etcdctl.ok(["get", key, "--print-value-only"])).toBe(`${value}\n`);
    const logs = cluster.members.map(({ server }) => server!.log()).join();
    expect(logs).toContain("compacted old history");
    expect(logs).toContain("disarmed the NOSPACE alarm");
  } finally {
    await cluster.kill();
  }
});
