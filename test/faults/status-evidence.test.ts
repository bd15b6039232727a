/** Real members, whose status must not pass a copy, release a key or allow a stop without evidence. */
import { expect, onTestFinished, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { startCluster } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { KmsPlugin } from "../tools/kms";
import { RestoreClient } from "../tools/restores";
import { keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";

async function status(url: string, ...flags: string[]): Promise<string> {
  const child = Bun.spawn([...keelsonCommand(), "status", "--endpoints", url, ...flags], {
    stderr: "ignore",
  });
  return (await child.stdout.text()).replaceAll(/\s+/g, " ");
}

function newKeyFile(): string {
  const path = join(scratchDir("key"), "key");
  writeFileSync(path, randomBytes(32).toString("hex"), { mode: 0o600 });
  return path;
}

test("only a whole snapshot that was sent to a client counts as downloaded", async () => {
  const server = await startKeelson();
  onTestFinished(() => server.kill());
  const client = new RestoreClient(server.url);
  const place = async () =>
    (await client.ok<OverviewJson>("GET", "/overview?machines=true")).lastBackup?.place;
  await client.put({ key: "value" });
  await client.run("/snapshots", {});
  const { snapshots } = await client.ok<{ snapshots: { name: string }[] }>("GET", "/snapshots");
  const download = async (range: string, method = "GET") => {
    const url = `${server.url}/api/v1/snapshots/${snapshots[0]!.name}/content`;
    expect((await (await fetch(url, { method, headers: { range } })).bytes()).length > 0).toBe(
      method === "GET",
    );
  };
  await client.run(`${await client.open()}/restore`, { withUsers: false });
  await client.open({ before: (await client.restores())[0]!.id });
  await download("bytes=-32");
  await download("bytes=0-", "HEAD");
  await download("bytes=0-999");
  expect(await place()).toStartWith("stored on");
  await download("bytes=1000-");
  await untilCondition(server.url, "backup", "verified: The latest snapshot");
  expect(await place()).toStartWith("downloaded from");
});

test("the status lists a master key that only set-aside data requires", async () => {
  const [old, next] = [newKeyFile(), newKeyFile()];
  let server = await startKeelson({ flags: [`--encryption-key-file=${old}`] });
  onTestFinished(() => server.kill());
  const { dataDir, port, url } = server;
  const oldId = /Master key: (\w+)/.exec(await status(url))![1]!;
  await server.stop();
  const kept = join(dataDir, "set-aside-1-kept");
  cpSync(join(dataDir, "keyring.json"), join(kept, "keyring.json"));
  const flags = [`--encryption-key-file=${next}`, `--encryption-old-key-file=${old}`];
  server = await startKeelson({ dataDir, port, flags });
  await untilCondition(url, "old-keys", "failed");
  const shown = await status(url);
  expect(shown).not.toContain("No other master key is required");
  expect(shown).toContain(`do not discard them: kept data requires ${oldId} on`);
  rmSync(kept, { recursive: true });
  await until("the key is released", async () =>
    (await status(url)).includes("No other master key is required."),
  );
});

test("the stop check asks the KMS and the key command now", async () => {
  await using kms = await new KmsPlugin(["key"]).start();
  const [keyFile, saved] = [newKeyFile(), newKeyFile()];
  cpSync(keyFile, saved);
  const sources = [
    `--encryption-key-file=${saved}`,
    `--encryption-key-command=cat ${keyFile}`,
    `--encryption-kms-endpoint=${kms.endpoint}`,
  ];
  const cluster = await startCluster({
    size: 3,
    firstStart: ({ position }) => ({ flags: [sources[position % 3]!] }),
  });
  onTestFinished(() => cluster.kill());
  const [, byCommand, byKms] = cluster.members.toSorted((a, b) => (a.position % 3) - (b.position % 3));
  const client = new RestoreClient(byKms!.clientUrl);
  const answer = async () =>
    (await client.ok<{ message: string }>("GET", `/members/${byKms!.name}/safe-to-stop`)).message;
  const untilSafe = () => until("it is safe", async () => (await answer()).startsWith("Safe"), 60_000);
  await untilSafe();
  kms.signal("SIGSTOP");
  expect(await answer()).toContain(`${byKms!.name} could not restart (The master key`);
  kms.signal("SIGCONT");
  await untilSafe();
  cpSync(newKeyFile(), keyFile);
  expect(await answer()).toContain(`${byCommand!.name} could not restart (The master key`);
  cpSync(saved, keyFile);
  await untilSafe();
});
