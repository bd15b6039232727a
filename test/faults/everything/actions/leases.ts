/** Leases that are renewed and revoked, and the locks and elections that are built on them. */
import type { LeaseJson } from "../../../../src/rest/operations/leases";
import { Visitor } from "../../../console/visitor";
import type { ClusterMember } from "../../../tools/cluster";
import { change, choose, persist, succeeds, viaCommand, viaRest } from "../change";
import { checkKeys, checkRefused, readKeys } from "../checks/effects";
import { secureUrl } from "../members";
import { outputOf } from "../operator";
import { clearScratch, newPrefix, writeKeys } from "../scratch";
import type { Action, World } from "../world";

/** No lease expires during its action. */
const ttl = 3_600;

function newLease(world: World): Promise<string> {
  const { operator } = world;
  return choose(world, "grant a lease", [
    async () => (await operator.send<{ id: string }>("POST", "/leases", { ttl })).id,
    async () =>
      /lease (\w+)/.exec(
        await operator.repeatCommand(["ctl", "lease", "grant", String(ttl)], operator.anyMember()),
      )![1]!,
  ])();
}

function revokeLease(world: World, id: string): Promise<void> {
  const forms = [viaRest("DELETE", `/leases/${id}`), viaCommand(["ctl", "lease", "revoke", id])];
  return change(world, "revoke a lease", forms, { done: /lease not found/ });
}

/** Deletes a key, and restores it from its history in the console. */
async function deleteAndRestore(world: World, key: string, lease: string): Promise<void> {
  const { operator, secrets } = world;
  // Each attempt writes the key again, because a compaction may have removed its history.
  await persist(world, "restore a key in the console", async (at) => {
    const { revision } = await operator.call<{ revision: string }>("PUT", `/kv/${key}?lease=${lease}`, {
      at,
      body: lease,
    });
    await operator.call("DELETE", `/kv/${key}`, { at });
    const visitor = new Visitor(secureUrl(at), secrets.root.tls);
    const preview = await visitor.get(`/ui/key/restore?k=${key}&rev=${revision}`);
    // A double click: both requests must show the result of the one write.
    const form = preview.form("/ui/key/save");
    const pages = await Promise.all([visitor.submit(form), visitor.submit(form)]);
    for (const { text } of pages) if (!text.includes("Created at revision")) throw new Error(text);
  });
}

async function renewAndRevoke(world: World): Promise<void> {
  const { operator, journal } = world;
  const [prefix, id, other] = [newPrefix(), await newLease(world), await newLease(world)];
  for (const [name, lease] of [
    ["ended", id],
    ["moved", id],
    ["moved", other],
  ] as const)
    await change(world, "attach a key", [viaRest("PUT", `/kv/${prefix}${name}?lease=${lease}`, lease)]);
  await deleteAndRestore(world, `${prefix}restored`, id);
  await writeKeys(world, prefix, { permanent: id });
  await change(world, "rename to an existing key", [
    viaCommand(["ctl", "rename", `${prefix}ended`, `${prefix}permanent`, "--skip-existing"]),
  ]);
  const ageSeconds = async () =>
    ttl - Number((await operator.send<LeaseJson>("GET", `/leases/${id}`)).remaining);
  await journal.until("the lease has aged", async () => (await ageSeconds()) >= 4);
  const renewals = [
    viaRest("POST", `/leases/${id}/keepalive`),
    viaCommand(["ctl", "lease", "keep-alive", "--once", id]),
  ];
  const startMs = performance.now();
  await change(world, "renew a lease", renewals);
  const age = await ageSeconds();
  const isRenewed = age <= Math.ceil((performance.now() - startMs) / 1_000) + 1;
  journal.check("leases end only as asked", isRenewed ? [] : [`a renewed lease has lost ${age} s`]);
  await checkKeys(world, "a renewal", prefix, { ended: id, moved: other, permanent: id, restored: id });
  await revokeLease(world, id);
  await checkKeys(world, "a revocation", prefix, { moved: other, permanent: id });
  await checkRefused(
    world,
    "leases end only as asked",
    "renewing a revoked lease",
    renewals,
    /lease not found/,
  );
  await revokeLease(world, other);
}

/** A lock passes from a REST client to a command and back. A command that fails leaves its key, so the name is new. */
async function passLock(world: World, lease: string, at: ClusterMember): Promise<void> {
  const { operator, journal, members } = world;
  const name = `${newPrefix()}lock`;
  const check = (holds: boolean, problem: string) =>
    journal.check("a lock has one holder", holds ? [] : [`${name}: ${problem}`]);
  const acquire = (member: ClusterMember) =>
    operator.call<{ fencingRevision: string }>("POST", `/locks/${name}`, { at: member, body: { lease } });
  const release = () => change(world, "release a lock", [viaRest("DELETE", `/locks/${name}?lease=${lease}`)]);

  const first = await acquire(operator.anyMember());
  await using command = choose(world, "contend", [
    () => operator.start(["ctl", "lock", name, `--ttl=${ttl}`], at),
    () => operator.start(["ctl", "elect", name, "candidate"], at),
  ])();
  const hasWon = () => command.stdout.includes(name);
  await command.until(
    "the command is queued",
    async () => Object.keys(await readKeys(world, name, at)).length === 2,
  );
  await journal.linger(1_000, hasWon);
  check(!hasWon(), "the command acquired it while a REST client held it");

  await release();
  await command.until("the command holds the lock", hasWon);
  const granted: string[] = [];
  for (const member of members.serving)
    if (await succeeds(acquire(member), /Lock held by another client/)) granted.push(member.name);
  const result = await command.interrupt();
  // Only this exit code says that the command held the lock until now.
  if (result.code !== 0) throw new Error(outputOf(result));
  check(granted.length === 0, `${granted.join()} granted it while the command held it`);

  const last = await acquire(operator.anyMember());
  check(
    Number(last.fencingRevision) > Number(first.fencingRevision),
    "the fencing revision has not increased",
  );
  await release();
  await checkKeys(world, "releasing a lock", name, {});
}

export const leaseAndLock: Action = {
  async run(world) {
    const lease = await newLease(world);
    await persist(world, "pass a lock on", (at) => passLock(world, lease, at));
    await revokeLease(world, lease);
    world.weather.start();
    await renewAndRevoke(world);
    await clearScratch(world);
  },
};
