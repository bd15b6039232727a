/** Forced recoveries and restores, and the mistakes around them. */
import { type KvTimeline, versionOf } from "../../../check/kv-state";
import type { ClusterMember } from "../../../tools/cluster";
import { readiness } from "../../../tools/managed-cluster";
import { differenceAt } from "../checks/states";
import { markedValue, pick, shuffled } from "../draw";
import { operatorPrefix } from "../epoch";
import type { Action, World } from "../world";
import { restoreThroughLink } from "./linked-backups";

export const forceFlag = ({ name }: ClusterMember): string[] => [`--force-new-cluster-on=${name}`];
const namesOf = (members: readonly ClusterMember[]): string[] => members.map(({ name }) => name);
export const forcedOrRefused = /^ok$|force-new-cluster-on (?!is checking)/;

/** The member to name in the flag, and the others. */
function split({ members, rng }: World): [ClusterMember, ClusterMember[]] {
  const named = members.leastRepaired(shuffled(rng, members.serving));
  return [named, members.serving.filter((member) => member !== named)];
}

/** Starts the next history. It must start with the state at one of the revisions from `oldest` to `newest`. */
export async function continueFrom(
  world: World,
  timeline: KvTimeline,
  oldest: number,
  newest = timeline.revision,
): Promise<void> {
  const start = await world.openReplacedEpoch();
  const found = start.kvs.map(versionOf);
  const reused = `revision ${start.revision} is used again; the lost history ended at ${timeline.revision}`;
  world.journal.check("state after a recovery", start.revision > timeline.revision ? [] : [reused]);
  const lastWrite = Math.max(oldest, ...found.map(({ mod }) => mod));
  // The revisions after the last write can only be deletes.
  const candidates = Array.from({ length: Math.max(1, newest - lastWrite + 1) }, (_, index) =>
    Math.min(newest, lastWrite + index),
  );
  const differences = candidates.map((revision) => differenceAt(timeline, revision, found));
  world.journal.check("state after a recovery", differences.includes(undefined) ? [] : [differences[0]!]);
}

/** Heals the network, checks that the majority keeps its writes, and then corrects the mistake. */
async function surviveForce(
  world: World,
  named: ClusterMember,
  majority: readonly ClusterMember[],
): Promise<void> {
  const { members, journal, destinations } = world;
  const seriesAt = (destination: string) =>
    new Set(
      destinations
        .names(destination)
        .flatMap((name) => /^log-(\w+)\/|Z-(\w+)-/.exec(name)?.slice(1).join("") ?? []),
    );
  const before = new Map(destinations.all.map((destination) => [destination, seriesAt(destination)]));
  await members.launch(named, forceFlag(named));
  const hasForced = (await members.reaches(named, forcedOrRefused)) === "ok";
  journal.count(
    hasForced ? "wrong forced recoveries that took effect" : "wrong forced recoveries that were refused",
  );
  members.network.heal({ reset: true });
  await journal.linger(hasForced ? 9_000 : 1_000);
  for (const member of majority) await world.epoch.checkKept(member);
  await (hasForced ? members.wipe(named) : members.stop(named));
  await members.launch(named);
  members.serve([named, ...majority]);
  if (!hasForced) return;
  // The second cluster has started its own series, which a later restore must not choose.
  for (const { destination, series } of await world.schedule.archived()) {
    const strays = [...seriesAt(destination)].filter(
      (one) => one !== series && !before.get(destination)!.has(one),
    );
    for (const name of destinations.names(destination))
      if (strays.some((stray) => name.includes(stray))) destinations.remove(destination, name);
  }
}

/** All three members are intact, and the flag names the one that is behind. */
export const forceMemberBehind: Action = {
  mayFail: ["peers"],
  isCalm: true,
  async run(world) {
    const { members } = world;
    const [named, majority] = split(world);
    await world.schedule.archived();
    await members.stop(named);
    members.serve(majority);
    await world.epoch.write(majority[0]!);
    await members.stopAll(majority);
    // As in a simultaneous start, the named member can reach its peers, but they have no leader yet.
    members.network.part([majority[0]!.name], [majority[1]!.name]);
    await members.launchAll(majority, forceFlag(named));
    for (const member of majority) await members.reaches(member, /leader|linearizable/);
    await surviveForce(world, named, majority);
  },
};

/** The flag names a member that is cut off from a working majority. */
export const forceMemberCutOff: Action = {
  mayFail: ["peers"],
  isCalm: true,
  async run(world) {
    const { members } = world;
    const [named, majority] = split(world);
    await world.schedule.archived();
    members.network.part([named.name], namesOf(majority));
    await members.stop(named);
    members.serve(majority);
    await world.epoch.write(majority[0]!);
    await surviveForce(world, named, majority);
  },
};

/** Returns the check that the recovered cluster does not claim to know its state at this time. */
async function noteLostTime(world: World): Promise<() => Promise<void>> {
  const lostAt = new Date(world.calendar.nowMs() + 1_000).toISOString();
  // Times are exact to a second.
  await world.journal.linger(1_000);
  return async () => {
    const outcome = await world.operator.call("GET", `/keys?time=${lostAt}`).then(
      () => [`the restored state is reported as that of ${lostAt}`],
      () => [],
    );
    world.journal.check("state after a recovery", outcome);
  };
}

/** Two volumes are lost, and the cluster continues with a member that may be behind. */
export const forceSurvivor: Action = {
  isCalm: true,
  async run(world) {
    const { members, epoch, rng } = world;
    const [survivor, ...lost] = shuffled(rng, members.serving) as [ClusterMember, ...ClusterMember[]];
    await epoch.write(survivor);
    const received = epoch.auditor.told(survivor.name);
    if (rng.below(2) === 0) await members.stop(survivor, "stop");
    members.serve(lost);
    await world.closeEpoch();
    await members.stop(survivor, "stop");
    for (const member of lost) await members.wipe(member);
    members.serve([survivor, ...lost]);
    // The forced member drops the others from its member list, so they have to find it.
    members.listCurrentPeers(lost);
    const checkLostTime = await noteLostTime(world);
    await members.launchAll(members.serving, forceFlag(survivor));
    await continueFrom(world, epoch.timeline(), received);
    await checkLostTime();
    // The last step of the manual: remove the flag.
    await members.stop(survivor, "stop");
    await members.launch(survivor);
  },
};

/** All volumes are lost. `steps.before` runs while they are empty, and `steps.meanwhile` during the restore. */
export async function restoreAfterLoss(
  world: World,
  destination: string,
  steps: { before?(): Promise<void>; meanwhile?(): Promise<void> } = {},
): Promise<void> {
  const { members, schedule, epoch, rng } = world;
  await epoch.write(members.serving[0]!);
  const archived = epoch.recorder.revision;
  const { series } = (await schedule.archived()).find((one) => one.destination === destination)!;
  await world.closeEpoch();
  for (const member of members.serving) await members.wipe(member);
  members.listCurrentPeers(members.serving);
  const checkLostTime = await noteLostTime(world);
  await steps.before?.();
  // One of the current keys must be enough.
  world.secrets.write("identities", pick(rng, schedule.keys!).text);
  await members.launchAll(members.serving, [`--restore-from=${destination}`, `--restore-series=${series}`]);
  await steps.meanwhile?.();
  await continueFrom(world, epoch.timeline(), archived);
  await checkLostTime();
}

export const restoreEmptyCluster: Action = {
  isCalm: true,
  run: (world) => restoreAfterLoss(world, pick(world.rng, world.destinations.all)),
};

/** After the loss of all volumes, the members first start while the backup share is not mounted. */
export const startUnmounted: Action = {
  isCalm: true,
  run(world) {
    const { members, destinations, journal, outsideText } = world;
    return restoreAfterLoss(world, destinations.folder, {
      async before() {
        destinations.unmount(false);
        await members.launchAll(members.serving, [`--prevent-empty-start=${destinations.folder}`]);
        const hasFormed = async () => (await Promise.all(members.serving.map(readiness))).includes("ok");
        for (const member of members.serving) await members.reaches(member, /./);
        await journal.linger(5_000, hasFormed);
        journal.check("mistake has no effect", (await hasFormed()) ? ["an empty cluster formed"] : []);
        await outsideText.sweep(members.serving[0]!);
        await members.stopAll(members.serving);
        destinations.mount();
      },
    });
  },
};

/** Opens a revision of the archived log on a member, and runs `use` with the ID of that preview. */
async function withPreview(
  world: World,
  revision: number,
  use: (id: string, at: ClusterMember) => Promise<true>,
): Promise<void> {
  const { operator, schedule, destinations, journal, rng } = world;
  const query = new URLSearchParams({ destination: pick(rng, destinations.all), revision: String(revision) });
  const { series } = (await schedule.archived()).find(
    ({ destination }) => destination === query.get("destination"),
  )!;
  query.set("series", series!);
  const headers = { "keelson-identity": schedule.keys![0]!.text.match(/AGE-SECRET-KEY-\w+/)![0] };
  await journal.until(`revision ${revision} is restored`, async () => {
    const at = operator.anyMember();
    const { id, job } = await operator.call<{ id: string; job: string }>(
      "POST",
      `/backups/previews?${query}`,
      { at, headers },
    );
    try {
      await operator.finish(job, at);
      await world.plainData.checkMember(at);
      return await use(id, at);
    } finally {
      await operator.call("DELETE", `/previews/${id}`, { at }).catch(() => {});
    }
  });
}

/** Discards the previous states, which must be encrypted until then. */
export async function confirmRestores({ operator, plainData }: World): Promise<void> {
  const { restores } = await operator.send<{ restores: { id: string; confirmed: boolean }[] }>(
    "GET",
    "/restores",
  );
  await plainData.check(false);
  for (const { id, confirmed } of restores)
    if (!confirmed) await operator.send("POST", `/restores/${id}/confirm`);
}

/** Replaces the whole store of the running cluster with an earlier revision. */
export const restoreStore: Action = {
  isCalm: true,
  async run(world) {
    const { operator, schedule, epoch } = world;
    await schedule.archived();
    await epoch.write(operator.anyMember());
    const { revision } = epoch.recorder;
    await world.closeEpoch();
    await withPreview(world, revision, (id, at) =>
      operator.runJob(`/previews/${id}/restore`, { at, body: { withUsers: false } }),
    );
    await continueFrom(world, epoch.timeline(), revision, revision);
    await confirmRestores(world);
  },
};

/** Restores one prefix while the clients continue. */
export const restoreKeys: Action = {
  async run(world) {
    const { operator, schedule, journal } = world;
    const [key, value] = [`${operatorPrefix}key`, markedValue(crypto.randomUUID())];
    await schedule.archived();
    const { revision } = await operator.send<{ revision: string }>("PUT", `/kv/${key}`, value);
    await operator.send("PUT", `/kv/${key}`, "a mistake");
    await withPreview(world, Number(revision), (id, at) =>
      operator.runJob(`/previews/${id}/copy`, { at, body: { prefix: operatorPrefix } }),
    );
    const { keys } = await operator.send<{ keys: { value: string }[] }>(
      "GET",
      `/keys?prefix=${operatorPrefix}`,
    );
    journal.check("state after a recovery", keys[0]?.value === value ? [] : [`${key} was not restored`]);
    // Shell completion adds a slash.
    const destination = pick(world.rng, world.destinations.all);
    const { series } = (await schedule.archived()).find((one) => one.destination === destination)!;
    await schedule.set(schedule.keys!, "1h");
    await operator.send("PUT", `/kv/${key}`, "newest");
    const source = [
      "--latest",
      `--from=${destination}/`,
      `--series=${series}`,
      `--identity=${schedule.keys![0]!.file}`,
    ];
    const latest = await operator.repeatCommand(["restore", ...source, `--only-key=${key}`, "--print-value"]);
    journal.check(
      "state after a recovery",
      latest === "newest" ? [] : [`the latest state has a stale ${key}`],
    );
    await schedule.set(schedule.keys!);
    await restoreThroughLink(world, key);
    await operator.send("PUT", `/kv/${key}`, value);
  },
};
