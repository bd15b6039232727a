/** Members whose master key is in a KMS plugin that is built on Kubernetes' own module, or comes from a command. */
import { expect, test } from "bun:test";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KmsClient } from "../../src/client/kms-client";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { put } from "../tools/backups";
import { type ClusterMember, startCluster } from "../tools/cluster";
import { KmsPlugin } from "../tools/kms";
import { readiness, startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { RestoreClient } from "../tools/restores";
import { logs } from "../tools/secure-cluster";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";

const page = async ({ clientUrl }: ClusterMember, path: string) => (await fetch(clientUrl + path)).text();
const ringOf = ({ dataDir }: ClusterMember) => readFileSync(join(dataDir, "keyring.json"), "utf8");

async function keelson(...words: string[]): Promise<string> {
  const child = Bun.spawn([...keelsonCommand(), ...words], { stdout: "pipe", stderr: "pipe" });
  return (await child.stdout.text()) + (await child.stderr.text());
}

/** Waits until `member` reports this of all members. */
function untilAll(member: ClusterMember, facts: { state?: string; masterKeyId?: string }, problem?: string) {
  const wanted = { masterKeyVerified: true, ...facts };
  return until(
    `all members report ${JSON.stringify([wanted, problem])}`,
    async () => {
      await Bun.sleep(100);
      const { members } = JSON.parse(await page(member, "/api/v1/overview")) as OverviewJson;
      return members.every(({ figures }) => {
        const report = figures?.encryption;
        const hasProblem =
          problem === undefined ? report?.problem === undefined : report?.problem?.includes(problem);
        return report !== undefined && Bun.deepMatch(wanted, report) && hasProblem;
      });
    },
    60_000,
  );
}

/** Everything that a member shows to an operator. */
async function shownBy(member: ClusterMember): Promise<string> {
  const { memberId } = JSON.parse(await page(member, "/api/v1/overview")) as OverviewJson;
  const paths = [
    "/metrics",
    "/api/v1/overview?machines=true",
    "/ui/",
    "/ui/members",
    `/ui/members/${memberId}`,
  ];
  const texts = await Promise.all(paths.map((path) => page(member, path)));
  // Run these after the page requests: on a busy machine, a page's first rendering can make a command time out.
  for (const words of [["status"], ["doctor"], ["doctor", "-w", "json"]])
    texts.push(await keelson(...words, `--endpoints=${member.clientUrl}`));
  return [...texts, member.server!.log(), ringOf(member)].join("\n");
}

function expectNoKeys(text: string, keys: readonly Buffer[]): void {
  expect(keys).not.toBeEmpty();
  for (const key of keys)
    for (const form of [key.toHex(), key.toBase64()]) expect(text.includes(form)).toBe(false);
}

test("a managed cluster follows a new key_id, serves during an outage, and waits for the KMS at startup", async () => {
  await using kms = await new KmsPlugin(["key-1"]).start();
  const flags = [`--encryption-kms-endpoint=${kms.endpoint}`, "--encryption-kms-poll-interval=1s"];
  const cluster = await startManagedCluster({ size: 3, flags });
  try {
    const [first, , last] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const ids = await cluster.voters();
    await put(first.clientUrl, "app/a", "before");
    await untilAll(first, { state: "encrypted", masterKeyId: "kms:key-1" });
    kms.set(["key-1", "key-2"]);
    await untilAll(first, { state: "encrypted", masterKeyId: "kms:key-2" });

    // The old key is destroyed, and the service behind the plugin fails.
    kms.set(["key-2"], "the vault is sealed");
    await untilAll(first, { state: "encrypted" }, "the vault is sealed");
    const shown = await shownBy(first);
    expect(shown).toMatch(/Master key: kms:key-2 on \w+, \w+, \w+\. No other master key is required/);
    expect(shown).toMatch(/warn +encryption .*the vault is sealed/);
    expect(shown).toContain('keelson_encryption_master_key_info{key_id="kms:key-2"} 1');
    expect(shown).toContain("keelson_encryption_failing 1");
    expect(shown).toContain("Encryption at rest");
    expectNoKeys(shown, kms.plaintexts);

    const metricsOf = () => Promise.all(cluster.members.map((member) => page(member, "/metrics")));
    const createdIn = (metrics: string) => /^keelson_encryption_data_key_created\S+ .+/m.exec(metrics)![0];
    const created = (await metricsOf()).map(createdIn);
    const rotate = () => keelson("encryption", "rotate", `--endpoints=${first.clientUrl}`);
    expect(await rotate()).toMatch(/^Rotated the data key on \w+, \w+, \w+\./);
    for (const metrics of await metricsOf()) {
      expect(created).not.toContain(createdIn(metrics));
      expect(metrics).toContain("keelson_encryption_data_keys 1\n");
    }

    kms.signal("SIGSTOP");
    await put(first.clientUrl, "app/b", "while it hangs");
    expect(await last.stop()).toMatchObject({ code: 0 });
    const ring = ringOf(last);
    await cluster.launch(last);
    await waitsWith(last, "master_key failed: master-key: waiting for the master key");
    await kms.kill();
    await waitsWith(last, "cannot connect");
    await kms.start();
    await waitsWith(last, "the vault is sealed");
    await put(first.clientUrl, "app/c", "while it fails");
    expect([await page(last, "/livez"), await readiness(first), ringOf(last)]).toEqual(["ok\n", "ok", ring]);
    expect(await page(last, "/metrics")).toContain('keelson_managed_waiting{reason="master-key"} 1');
    expect(last.server!.log()).toContain("waiting for the master key");
    expect(await keelson("status", `--endpoints=${first.clientUrl}`)).toContain(
      "Do not discard old keys yet",
    );

    expect(await rotate()).toContain(`member ${last.name} is unreachable; start it`);

    kms.set(["key-2"]);
    // A repair would have given the member a new id.
    expect(await cluster.voters()).toEqual(ids);
    expect(Object.keys(await new RestoreClient(last.clientUrl).values("app/"))).toEqual([
      "app/a",
      "app/b",
      "app/c",
    ]);
    await untilAll(first, { state: "encrypted", masterKeyId: "kms:key-2" });
  } finally {
    await cluster.kill();
  }
});

test("a member changes from a command to a KMS, to another KMS and to a file", async () => {
  await using one = await new KmsPlugin(["one"], "abstract").start();
  await using two = await new KmsPlugin(["two"]).start();
  const folder = scratchDir("keys");
  const [keyFile, gate] = [join(folder, "key"), join(folder, "gate")];
  const { keyId } = JSON.parse(await keelson("keygen", keyFile, "-w", "json")) as { keyId: string };
  const command = `TOKEN=my-vault-token; cat ${gate} ${keyFile}`;
  const cluster = await startCluster({ size: 1, kind: "keelson" });
  const member = cluster.members[0]!;
  const restart = async (masterKeyId: string, ...flags: string[]): Promise<void> => {
    await member.stop();
    await member.start({ flags });
    await untilAll(member, { masterKeyId });
    expect(await new RestoreClient(member.clientUrl).values("app/")).toEqual({ "app/a": "value" });
  };
  const refusal = async (flag: string): Promise<string> => {
    await member.stop();
    const { code, log } = await member.refused({ flags: [flag] });
    expect(code).toBe(1);
    return log;
  };
  try {
    await put(member.clientUrl, "app/a", "value");
    expect(await refusal("--encryption-key-command=echo password")).toContain("invalid key");
    // Without its key, the member must not continue to write unencrypted data.
    await member.launch({ flags: [`--encryption-key-command=${command}`] });
    await waitsWith(member, "waiting for the master key");
    await logs(member, "the command exited with code 1");
    writeFileSync(gate, "");
    await until("it is ready", async () => (await readiness(member)) === "ok");
    await untilAll(member, { state: "encrypted", masterKeyId: keyId });
    const shown = await shownBy(member);
    expect([shown.includes("encryption-key-command"), shown.includes("my-vault-token")]).toEqual([
      true,
      false,
    ]);
    expectNoKeys(shown, [Buffer.from(readFileSync(keyFile, "utf8").trim(), "hex")]);

    await restart(
      "kms:one",
      `--encryption-kms-endpoint=${one.endpoint}`,
      `--encryption-old-key-command=${command}`,
    );
    rmSync(gate);
    const [toTwo, ring] = [`--encryption-kms-endpoint=${two.endpoint}`, ringOf(member)];
    expect(await refusal(toTwo)).toMatch(/encrypted with master key kms:one, but .* provides key kms:two/);
    expect(ringOf(member)).toBe(ring);
    await restart("kms:two", toTwo, `--encryption-old-kms-endpoint=${one.endpoint}`);
    await member.stop();
    expect(await keelson("sql", member.dataDir, toTwo, "SELECT key FROM keys")).toContain("app/a");
    expect(await keelson("doctor", member.dataDir, toTwo, "-w", "json")).toMatch(
      /"encryption",\s*"state": ?"ok",\s*"text": ?"[^"]*requires master key kms:two/,
    );
    await restart(keyId, `--encryption-key-file=${keyFile}`, `--encryption-old-kms-endpoint=${two.endpoint}`);
  } finally {
    await cluster.kill();
  }
});

test("a call to a hung plugin times out", async () => {
  await using kms = await new KmsPlugin(["key"]).start();
  kms.signal("SIGSTOP");
  const client = new KmsClient(kms.endpoint.slice("unix://".length), 100);
  await expect(client.call("status", {})).rejects.toThrow("within 100 ms");
});
