/** What can be known before the copy is reported by the preview and by the real run, before the target changes. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { SmallDisk } from "../../faults/disks";
import { isFullLevel } from "../../tools/level";
import { keelsonCommand, scratchDir, startKeelson } from "../../tools/server";
import { etcdReleases } from "./etcd-releases";
import { atOnce, enableAuth, etcdStarter, pairOf, put, quickEtcd, Stage, valuesOf } from "./support";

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

test("the preview names the target's quotas that the data exceeds", async () => {
  await using stage = new Stage();
  const { source, to, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
  const file = join(scratchDir("migration"), "quotas.yaml");
  await Bun.write(file, "quotas: [{prefix: a/, keys: 1}, {prefix: b/, keys: 2}, {prefix: é/, bytes: 4}]");
  await stage.start([...keelsonCommand(), "apply", "-f", file, "--endpoints", to.url]).output();
  for (const key of ["a/1", "a/2", "b/1", "é/1"]) await put(source, key);
  expect(await migrate("--dry-run").result()).toMatchObject({
    quotas: expect.stringContaining('for "a/" (2 of 1 keys), "é/" (5 of 4 bytes), so'),
  });
});

test("a released migration stops without freezing the source", async () => {
  await using stage = new Stage();
  const { source, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
  await put(source, "a");
  const run = migrate("--freeze-source");
  await run.says("following");
  await migrate("--release").result();
  run.child.kill("SIGUSR2");
  expect(await run.refusal()).toContain("ended this migration");
  await put(source, "still writable");
});

if (isFullLevel) {
  test("keys of the v2 API are reported as not copied", async () => {
    await using stage = new Stage();
    const { from, migrate } = await pairOf(
      stage,
      etcdStarter("3.4")({ flags: ["--enable-v2"] }),
      startKeelson(),
    );
    await fetch(`${from.url}/v2/keys/a?value=1`, { method: "PUT" });
    expect(await migrate("--dry-run").output()).toContain("v2 API");
    await from.stop();
    const { dataDir } = from;
    expect(
      await stage.migrate("--from-data-dir", dataDir, "--data-dir", scratchDir("migration")).output(),
    ).toContain("v2 API");
    expect((await stage.own(startKeelson({ dataDir }))).log()).toContain("v2 API");
  });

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
