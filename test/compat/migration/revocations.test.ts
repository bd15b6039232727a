/** A migration between two clusters with `--secure`, whose source has revoked a user. */
import { expect, onTestFinished, test } from "bun:test";
import { join } from "node:path";
import { ask, newSecureCluster, quickFlags, type SecureCluster } from "../../tools/secure-cluster";
import { keelsonCommand, scratchDir } from "../../tools/server";
import { until } from "../../tools/until";

const folder = scratchDir("migrated-revocations");

async function start(): Promise<SecureCluster> {
  const cluster = await newSecureCluster({ size: 1, flags: quickFlags });
  onTestFinished(() => cluster.kill());
  await cluster.launch(cluster.members[0]!);
  await cluster.voters();
  return cluster;
}

async function issue(cluster: SecureCluster, name: string, user: string) {
  const dir = join(folder, name);
  await cluster.succeeds("credentials", `--dir=${dir}`, `--client=${user}`);
  return {
    caFile: join(dir, "ca.crt"),
    certFile: join(dir, `${user}.crt`),
    keyFile: join(dir, `${user}.key`),
  };
}

test("the preview names a user whose prepared certificate the migration will revoke", async () => {
  const [source, target] = await Promise.all([start(), start()]);
  for (const user of ["web", "never-revoked"]) await source.succeeds(`ctl user add --no-password ${user}`);
  await source.succeeds("ctl user revoke-credentials web");
  const root = await issue(source, "source", "root");
  const prepared = await issue(target, "prepared", "web");
  const statusOf = async (files: typeof root) =>
    (await ask(target.members[0]!, "/api/v1/members", {}, files)).status;
  const migrate = (...flags: string[]) => {
    const child = Bun.spawn(
      [
        ...keelsonCommand(),
        "migrate",
        `--from=${source.endpoints}`,
        `--cacert=${root.caFile}`,
        `--cert=${root.certFile}`,
        `--key=${root.keyFile}`,
        `--to=${target.endpoints}`,
        `--cluster-secret-file=${target.secretFile}`,
        ...flags,
      ],
      { stdin: "pipe", stderr: "ignore" },
    );
    onTestFinished(() => child.kill());
    return child;
  };
  const preview = async () => JSON.parse(await migrate("--dry-run", "-w", "json").stdout.text());

  expect((await preview()).revocations).toMatch(/revoked or deleted "web" in the past.*rejected as revoked/);

  // The advice can be followed while the command waits for the cut-over.
  const running = migrate();
  await until("the users are copied", async () => (await target.succeeds("ctl user list")).includes("web"));
  const reissued = await issue(target, "reissued", "web");
  await running.stdin.write("\n");
  await running.stdin.flush();
  expect(await running.exited).toBe(0);
  expect([await statusOf(prepared), await statusOf(reissued)]).toEqual([401, 200]);
  expect(await preview()).not.toHaveProperty("revocations");
});
