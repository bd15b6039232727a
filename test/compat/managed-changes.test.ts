/** Members are added and removed while flags from earlier days are still set. */
import { afterEach, expect, test } from "bun:test";
import type { ManagedJson } from "../../src/rest/operations/managed";
import { shell } from "../terminal/programs";
import { type ClusterMember, listed } from "../tools/cluster";
import { type ManagedCluster, startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";

type Three = [ClusterMember, ClusterMember, ClusterMember];

let cluster: ManagedCluster;
afterEach(() => cluster.kill());

/** Runs a command that must succeed, and resolves to all its output. */
async function keelson({ clientUrl }: ClusterMember, ...words: string[]): Promise<string> {
  const command = [...keelsonCommand(), ...words, `--endpoints=${clientUrl}`];
  const child = Bun.spawn(command, { stdout: "pipe", stderr: "pipe", timeout: 60_000 });
  const output = (await Promise.all([child.stdout.text(), child.stderr.text()])).join("");
  if ((await child.exited) !== 0) throw new Error(`keelson ${words.join(" ")}: ${output}`);
  return output;
}

async function warningsAt({ clientUrl }: ClusterMember): Promise<string> {
  const { warnings = [] } = (await (await fetch(`${clientUrl}/api/v1/managed`)).json()) as ManagedJson;
  return warnings.join("\n");
}

test("member remove is refused in every API, and names the command that keeps the member out", async () => {
  cluster = await startManagedCluster({ size: 3 });
  const [m1, m2, m3] = cluster.members as Three;
  const advice = /managed mode, so the removed member would rejoin.* run: keelson managed remove m3/;
  const before = await cluster.voters();
  const id = before["m3"]!;
  await m3.stop();
  // etcd's own rules allow the removal of a stopped member at once.
  const etcdctl = await shell(`etcdctl --endpoints ${m1.clientUrl} member remove ${id}`, {});
  expect(etcdctl).toEqual({ code: 1, out: "", error: expect.stringMatching(advice) });
  for (const asked of [m1, m2]) {
    await expect(keelson(asked, "ctl", "member", "remove", "m3")).rejects.toThrow(advice);
    await expect(keelson(asked, "ctl", "member", "remove", "m3", "--dry-run")).rejects.toThrow(advice);
    const rest = await fetch(`${asked.clientUrl}/api/v1/members/m3`, { method: "DELETE" });
    expect([rest.status, await rest.text()]).toEqual([409, expect.stringMatching(advice)]);
    const body = JSON.stringify({ ID: String(BigInt(`0x${id}`)) });
    const gateway = await fetch(`${asked.clientUrl}/v3/cluster/member/remove`, { method: "POST", body });
    expect(await gateway.text()).toMatch(advice);
  }
  expect(await listed(m1)).toHaveLength(3);

  await keelson(m1, "managed", "remove", "m3");
  await cluster.launch(m3);
  await waitsWith(m3, "m3 was removed by an operator");
  await cluster.voters([m1, m2]);
});

test("member remove still undoes a member add", async () => {
  cluster = await startManagedCluster({ size: 1 });
  const [m1] = cluster.members as Three;
  const { peerUrl } = await cluster.newMember();
  const added = await keelson(m1, "ctl", "member", "add", "m2", "--learner", `--peer-urls=${peerUrl}`);
  expect(await keelson(m1, "ctl", "member", "remove", /^Member +(\w+)/.exec(added)![1]!)).toContain(
    "removed",
  );
  expect(await listed(m1)).toHaveLength(1);
});

test("a forced member that is removed and added again rejoins, although the flag is still set", async () => {
  cluster = await startManagedCluster({ size: 3 });
  const [m1, m2, m3] = cluster.members as Three;
  await cluster.kill();
  for (const lost of [m2, m3]) await cluster.wipe(lost);
  for (const member of [m1, m2, m3]) await cluster.launch(member, { flags: ["--force-new-cluster-on=m1"] });
  await cluster.voters();
  await keelson(m2, "managed", "remove", "m1");
  await waitsWith(m1, "m1 was removed by an operator");
  await keelson(m2, "managed", "add", "m1");
  await cluster.voters([m2, m3, m1]);
});

test("after a replacement, the status shows the --peers without which --restore-from would wait", async () => {
  cluster = await startManagedCluster({ size: 2 });
  const [m1, m2] = cluster.members as Three;
  const flags = [`--restore-from=${scratchDir("backups")}`];
  const restart = async (member: ClusterMember, ...more: string[]) => {
    await member.stop();
    await cluster.launch(member, { flags: [...flags, ...more] });
    await cluster.voters();
  };
  /** Longer than a member takes to report its flags to the leader. */
  const expectNoWarning = async () => {
    await Bun.sleep(6_000);
    expect(await warningsAt(m1)).toBe("");
  };
  for (const member of [m1, m2]) await restart(member);
  await expectNoWarning();

  const m3 = await cluster.newMember();
  await keelson(m1, "managed", "replace", "m2", "m3");
  await cluster.launch(m3, { flags: [...flags, `--peers=${m1.peerUrl}`] });
  await waitsWith(m2, "m2 was removed by an operator");
  await m2.stop();
  const peers = [m1.peerUrl, m3.peerUrl].sort().join();
  const warning = `would wait for ${m2.peerUrl}, because the flags of m1, m3 do not match`;
  await until("the status warns", async () => (await warningsAt(m1)).includes(warning));
  expect(await warningsAt(m3)).toContain(`--peers ${peers} --cluster-size 2`);
  // Two members tolerate no failure, so the command fails.
  expect(await keelson(m1, "status").catch(String)).toContain(warning);

  for (const member of [m1, m3]) await restart(member, `--peers=${peers}`);
  await expectNoWarning();
});
