/** Members are added and removed while flags from earlier days are still set. */
import { afterEach, expect, test } from "bun:test";
import type { MembershipPreviewJson } from "../../src/rest/operations/cluster";
import type { ManagedJson } from "../../src/rest/operations/managed";
import type { ClusterMember } from "../tools/cluster";
import { type ManagedCluster, startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until, untilAnswered } from "../tools/until";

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

test("ctl member remove warns that the member rejoins, and names the command that keeps it out", async () => {
  cluster = await startManagedCluster({ size: 3 });
  const [m1, m2, m3] = cluster.members as Three;
  const advice = /^Warning: .*managed mode.* keelson managed remove m3$/m;
  const { m3: id } = await cluster.voters();
  const preview = () => keelson(m1, "ctl", "member", "remove", "m3", "--dry-run");
  // Members count as healthy only after they have been connected for some seconds.
  await untilAnswered("the removal is allowed", async () => Boolean(await Bun.sleep(1_000).then(preview)));
  expect(await preview()).toMatch(advice);
  await m3.stop();
  expect(await keelson(m1, "ctl", "member", "remove", id!)).toMatch(advice);
  await keelson(m1, "managed", "remove", "m3");
  await cluster.launch(m3);
  await waitsWith(m3, "m3 was removed by an operator");
  await cluster.voters([m1, m2]);
});

test("REST warns that a removed member rejoins, in the dry run, the response and the OpenAPI document", async () => {
  cluster = await startManagedCluster({ size: 3 });
  const [m1] = cluster.members as Three;
  const api = `${m1.clientUrl}/api/v1`;
  const remove = async (query = "") =>
    (await (await fetch(`${api}/members/m3${query}`, { method: "DELETE" })).json()) as MembershipPreviewJson;
  const warnings = [expect.stringMatching(/m3 rejoins .* DELETE \/api\/v1\/managed\/members\/m3/)];
  const { m3: id } = await cluster.voters();
  expect(await remove("?dryRun=true")).toMatchObject({ dryRun: true, warnings });
  await until("the removal is allowed", async () => (await remove("?dryRun=true")).refusal === undefined);
  expect(await remove()).toMatchObject({ members: { length: 2 }, warnings });
  await until("m3 has rejoined", async () => ![id, undefined].includes((await cluster.voters())["m3"]));
  const document = await (await fetch(`${api}/openapi.json`)).text();
  expect(document).toContain("In managed mode, a running member rejoins");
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
