/** Real members whose bucket accepts every upload, but more slowly than clients write. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { backupStatus, put, untilArchived, untilBackedUp, untilEachDestination } from "../tools/backups";
import { startCluster } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { startS3Mock } from "../tools/s3-mock";
import { keelsonCommand, scratchDir } from "../tools/server";

async function keelson(url: string, ...words: string[]): Promise<{ code: number; text: string }> {
  const child = Bun.spawn([...keelsonCommand(), ...words, "--endpoints", url], { stderr: "ignore" });
  return { text: (await child.stdout.text()).replaceAll(/\s+/g, " "), code: await child.exited };
}

test("an archive that falls behind without an error is overdue everywhere, with its age", async () => {
  let delayMs = 0;
  using s3 = startS3Mock({
    pageKeys: 1_000,
    async intercept({ method }) {
      if (method === "PUT") await Bun.sleep(delayMs);
      return undefined;
    },
  });
  const credentials = join(scratchDir("slow-archive"), "credentials");
  writeFileSync(credentials, "aws_access_key_id = a\naws_secret_access_key = b\n", { mode: 0o600 });
  const cluster = await startCluster({
    size: 3,
    flags: [
      "--backup-schedule=@yearly",
      "--backup-to=s3://backups/slow",
      "--backup-log-interval=1s",
      `--s3-endpoint=${s3.endpoint}`,
      `--s3-credentials-file=${credentials}`,
    ],
  });
  await using _ = { [Symbol.asyncDispose]: () => cluster.kill() };
  const urls = cluster.members.map(({ clientUrl }) => clientUrl);
  const url = urls[0]!;
  await untilBackedUp(url);
  await untilArchived(url);
  delayMs = 8_000;
  for (let at = 0; at < 48; at++) await put(url, "key", randomBytes(500_000).toString("hex"));
  const writtenAtMs = Date.now();
  // Each finished segment lowers the age a little, so the state can change back and forth right at the limit of 31 s.
  await untilEachDestination(
    url,
    "the age is past the limit",
    ({ recoveryPointAgeMs = 0 }) => recoveryPointAgeMs > 36_000,
  );
  for (const member of urls) {
    await untilCondition(member, "backup", "overdue. A restore would lose up to", {}, 50_000);
    const askedAtMs = Date.now();
    const [destination] = (await backupStatus(member)).destinations;
    expect(destination).toMatchObject({ overdue: true, failing: false });
    expect(destination!.recoveryPointAgeMs).toBeGreaterThan(askedAtMs - writtenAtMs);
    const metrics = await (await fetch(`${member}/metrics`)).text();
    expect(metrics).toMatch(/^keelson_snapshot_overdue\S* 1$/m);
    expect(metrics).toMatch(/^keelson_snapshot_recovery_point_age_seconds\S* [3-9]\d/m);
  }
  const [status, ...others] = await Promise.all([
    keelson(url, "backup", "status", "--no-check"),
    keelson(url, "status"),
    keelson(url, "doctor"),
  ]);
  expect([status.code, status.text.includes(": Overdue")]).toEqual([1, true]);
  for (const { text } of [status, ...others]) expect(text).toContain("A restore would lose up to");
  delayMs = 0;
  await untilEachDestination(url, "the archive has caught up", ({ overdue }) => !overdue);
});
