/** What can be known before the copy is reported by the preview and by the real run, before the target changes. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { SmallDisk } from "../../faults/disks";
import { isFullLevel } from "../../tools/level";
import { scratchDir, startKeelson } from "../../tools/server";
import { atOnce, enableAuth, etcdReleases, pairOf, put, quickEtcd, Stage, valuesOf } from "./support";

const lowLimit = { flags: ["--max-request-bytes=100000"] };

test("the preview names a key that exceeds the target's request limit", async () => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(stage, quickEtcd(), startKeelson(lowLimit));
  await put(source, "fits", "x".repeat(99_900));
  expect(await migrate("--dry-run").result()).not.toHaveProperty("requestLimit");
  await put(source, "large", "x".repeat(1_000_000));
  expect(await migrate("--dry-run").result()).toMatchObject({
    requestLimit: expect.stringMatching(/"large".*--max-request-bytes/),
  });
  const run = migrate(...atOnce);
  await run.result();
  expect(run.said()).toMatch(/Request limit[^]*copying/);
  expect(await valuesOf(target)).toEqual(await valuesOf(source));
});

test("a --work-dir that is too small is found before the target is reset", async () => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
  await Promise.all([put(source, "a", "x".repeat(1_400_000)), put(target, "own")]);
  const small = join(scratchDir("migration"), "small");
  stage.adopt(SmallDisk.mount(small, 1), (disk) => disk.unmount());
  for (const mode of ["--yes", "--dry-run"]) {
    expect(await migrate("--reset-target", "--work-dir", small, mode).refusal()).toContain(
      "insufficient free space",
    );
    expect(await valuesOf(target)).toEqual({ own: "v" });
  }
  await put(target, "still writable");
});

if (isFullLevel) {
  test.each(etcdReleases)(
    "a migration that etcd %s could not complete does not start",
    async (release, startEtcd) => {
      await using stage = new Stage();
      const { source, target, migrate } = await pairOf(stage, startKeelson(), startEtcd(lowLimit));
      await put(source, "large", "x".repeat(100_100));
      for (const mode of ["--dry-run", "--cut-over"])
        expect(await migrate(mode).refusal()).toMatch(/"large".*--max-request-bytes/);
      await source.call("roleAdd", { name: "app" });
      if (release === "3.4") expect(await migrate("--dry-run").refusal()).toContain("cannot import");
      expect([await valuesOf(target), (await target.call("leaseLeases", {})).leases]).toEqual([{}, []]);
    },
  );

  test("the preview accepts a login of the target if the source's takes over", async () => {
    await using stage = new Stage();
    const { source, target, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
    await Promise.all([enableAuth(source, "old"), enableAuth(target, "new")]);
    for (const mode of [["--dry-run"], atOnce])
      await migrate("--user=root:old", "--to-user=root:new", ...mode).result();
  });
}
