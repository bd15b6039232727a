/** The executable with a bucket whose downloads break. `bad-link-minio.test.ts` does the same at scale. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { TestCluster } from "../../src/backup/test-support";
import { startS3Link } from "../tools/s3-link";
import { s3Error, startS3Mock } from "../tools/s3-mock";
import { keelsonCommand, startKeelson } from "../tools/server";

const env = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
const cluster = new TestCluster();
cluster.put("key", randomBytes(500_000).toString("hex"));
const backup = await cluster.elect().backUp();

function bucketWithBackup(options?: Parameters<typeof startS3Mock>[0]) {
  const s3 = startS3Mock(options);
  for (const [path, content] of cluster.files) s3.objects.set(path, content);
  return s3;
}

test.concurrent("a verification resumes downloads that break", async () => {
  using s3 = bucketWithBackup();
  const cuts = [100_000, 300_000, 200_000];
  using link = await startS3Link(s3.endpoint, ({ request }) =>
    request.endsWith(".db") ? cuts.shift() : undefined,
  );
  const command = [
    ...keelsonCommand(),
    "snapshot",
    "verify",
    "s3://backups",
    `--s3-endpoint=${link.endpoint}`,
  ];
  const child = Bun.spawn(command, { env, stdout: "ignore", stderr: "pipe" });
  expect(await child.exited, await child.stderr.text()).toBe(0);
  expect(link.takeCounts().download.cuts).toBe(3);
});

test.concurrent(
  "a recovery downloads its backup once, and does not take its own attempt for a lost cluster",
  async () => {
    let downloads = 0;
    using s3 = bucketWithBackup({
      intercept: ({ url }) =>
        url.endsWith(`${backup.name}.db`) && ++downloads === 2 ? s3Error(403, "AccessDenied") : undefined,
    });
    const server = await startKeelson({
      env,
      flags: [`--s3-endpoint=${s3.endpoint}`, "--restore-from=s3://backups"],
    });
    await server.kill();
    expect(server.log()).not.toContain("wrote no backup");
    expect(downloads).toBe(1);
  },
);
