/** Tests when a member starts serving clients if its setup file enables authentication. */
import { expect, test } from "bun:test";
import { Cluster, type ClusterMember, type StartOptions } from "../../tools/cluster";
import { isFullLevel } from "../../tools/level";
import { ManagedCluster, readiness } from "../../tools/managed-cluster";
import { logs } from "../../tools/secure-cluster";
import { until, untilAnswered } from "../../tools/until";
import { expectAccess, flags, found, foundersOf, reader, type Setup, withFile } from "./support";

const withUser = (name: string): Setup => ({
  roles: [reader("web", "a/")],
  users: [{ name, roles: ["web"] }],
});
/**
 * Managed mode runs only in the full suite, because its initial members wait several seconds for an existing cluster.
 */
const modes = isFullLevel ? ["static", "managed"] : ["static"];
const refusal = "not applying the setup file yet; not serving clients until authentication is enabled";

/** Resolves with the HTTP status of an unauthenticated read. */
async function anonymousRead({ clientUrl }: ClusterMember, signal?: AbortSignal): Promise<number> {
  return (await fetch(`${clientUrl}/api/v1/keys?prefix=a/`, { signal: signal ?? null })).status;
}

async function newFounders(mode: string) {
  const cluster = new (mode === "managed" ? ManagedCluster : Cluster)({ size: 3, kind: "keelson", flags });
  return {
    ...(await foundersOf(cluster)),
    launch: (member: ClusterMember, options: StartOptions = {}) =>
      cluster instanceof ManagedCluster ? cluster.launch(member, options) : member.launch(options),
  };
}

/** A waiting member either answers 503 or leaves the request pending. */
async function expectNotServing(member: ClusterMember, others: string): Promise<void> {
  await logs(member, refusal).catch((cause: unknown) => {
    throw new Error(`the log of ${member.name}:\n${member.server!.log()}`, { cause });
  });
  expect(member.server!.log()).toContain(`2 of 3 voting members must agree, but ${others} differ`);
  const outcome = await anonymousRead(member, AbortSignal.timeout(500)).catch(({ name }: Error) => name);
  expect(outcome).toBeOneOf([503, "TimeoutError"]);
}

async function expectServing(member: ClusterMember, user: string): Promise<void> {
  await until(`${member.name} is ready`, async () => (await readiness(member)) === "ok");
  await expectAccess(member, { [user]: "a/" });
  expect(await anonymousRead(member)).toBe(401);
}

test.each(modes)(
  "%s founders with different files serve nobody and say why, until a majority agrees",
  async (mode) => {
    await using founders = await newFounders(mode);
    const [m1, m2, m3] = founders.members;
    for (const member of founders.members) await founders.launch(member, withFile(withUser(member.name)));
    await Promise.all([
      expectNotServing(m1, "m2 and m3"),
      expectNotServing(m2, "m1 and m3"),
      expectNotServing(m3, "m1 and m2"),
    ]);

    await m2.stop();
    await founders.launch(m2, withFile(withUser("m1")));
    for (const member of founders.members) await expectServing(member, "m1");
    await expectAccess(m3, { m2: "rejected", m3: "rejected" });
  },
);

test.each(modes)("a %s founder with a file does not serve beside two without one", async (mode) => {
  await using founders = await newFounders(mode);
  const [m1, m2, m3] = founders.members;
  await Promise.all([
    founders.launch(m1),
    founders.launch(m2),
    founders.launch(m3, withFile(withUser("web"))),
  ]);
  for (const member of [m1, m2])
    await untilAnswered(`${member.name} serves`, async () => (await anonymousRead(member)) === 200);
  await expectNotServing(m3, "m1 and m2");

  await m1.stop();
  await founders.launch(m1, withFile(withUser("web")));
  for (const member of founders.members) await expectServing(member, "web");
});

test("a rolling restart that enables authentication keeps each member ready", async () => {
  await using cluster = await found(3, undefined);
  const statuses = [];
  for (const member of cluster.members) {
    await member.stop();
    await member.launch(withFile(withUser("web")));
    for (const one of cluster.members)
      await until(`${one.name} is ready`, async () => (await readiness(one)) === "ok");
    if (member.position > 0)
      await until("a login is required", async () => (await anonymousRead(member)) === 401);
    statuses.push(await anonymousRead(member));
  }
  expect(statuses).toEqual([200, 401, 401]);
  for (const member of cluster.members) await expectServing(member, "web");
});
