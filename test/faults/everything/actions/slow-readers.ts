/** A backup or a download takes long, while the clients write more than the quota holds. */
import { messageOf } from "../../../../src/base/errors";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { backupConditions } from "../checks/alarms";
import { Churn, churnPrefix } from "../checks/churn";
import { startStalledList } from "../checks/stalled-list";
import { pick } from "../draw";
import { secureUrl } from "../members";
import { SnapshotClient } from "../snapshot-client";
import type { Action, World } from "../world";

/** An upload at this speed outlasts the load, and no file operation reaches its timeout. */
const slowBytesPerSecond = 200_000;
/** The sizes of the store, in keys of the load. It must exceed the buffers on the way to the slow reader. */
const keyCounts = { backup: 24, grpc: 24, rest: 44 };

/** Without a new backup, each later restore would replay the load. */
async function clearAway({ journal, operator, schedule }: World, churn: Churn): Promise<void> {
  await churn.clear();
  await schedule.archived();
  await journal.until("a backup is taken", () => operator.runJob("/backups"));
}

async function churnBesideBackup(world: World, destination: string, kind: "slow" | "hanging"): Promise<void> {
  const { journal, operator, schedule, destinations, restorable } = world;
  const trouble = destinations.troubleOf(destination);
  const bytesPerSecond = destination === destinations.bucket ? slowBytesPerSecond / 4 : slowBytesPerSecond;
  const leader = await operator.leader();
  const churn = new Churn(world, leader, keyCounts.backup);
  await churn.fill();
  await schedule.archived();
  await trouble.during("slow", { bytesPerSecond }, async () => {
    const backUp = () => operator.runJob("/backups", { at: leader }).then(() => undefined, messageOf);
    let failure = backUp();
    await journal.until("the snapshot is being uploaded", async () => {
      if (trouble.hits.some((request) => /^(?:PUT|append) .*\.db\b/.test(request))) return true;
      if (Bun.peek.status(failure) === "pending") return false;
      const error = await failure;
      // An election may end the backup before its upload has started.
      if (/leader/i.test(error ?? "")) failure = backUp();
      throw new Error(error ?? "the backup has ended");
    });
    if (kind === "hanging") trouble.start(kind);
    await churn.overwrite();
    journal.note("the load has ended");
    // The rest need not take minutes.
    trouble.start("slow", { bytesPerSecond: 8 * slowBytesPerSecond });
    const error = await failure;
    // A request that hangs may time out, and an election ends any backup.
    if (kind === "slow" && !/leader/i.test(error ?? ""))
      journal.check("slow transfers complete", error === undefined ? [] : [`the backup failed: ${error}`]);
  });
  await clearAway(world, churn);
  await restorable.check(destination, true);
}

export const churnBesideSlowBucket: Action = {
  isCalm: true,
  run: (world) => churnBesideBackup(world, world.destinations.bucket, "slow"),
};

export const churnBesideSlowDirectory: Action = {
  isCalm: true,
  run: (world) => churnBesideBackup(world, world.destinations.folder, "slow"),
};

export const churnBesideHangingBackup: Action = {
  mayFail: backupConditions,
  isCalm: true,
  run: (world) => churnBesideBackup(world, pick(world.rng, world.destinations.all), "hanging"),
};

/** A member may drop a client that has stopped reading, but not one that is only slow. */
async function churnBesideDownloads(
  world: World,
  member: ClusterMember,
  keyCount: number,
  download: (bytesPerSecond: number) => SnapshotClient,
): Promise<void> {
  const { journal } = world;
  const churn = new Churn(world, member, keyCount);
  await churn.fill();
  const clients = Object.entries({ slow: download(slowBytesPerSecond / 8), stalled: download(0) });
  const listClient = new GrpcClient(secureUrl(member), world.secrets.root);
  try {
    await journal.until("the downloads have started", () =>
      clients.every(([, one]) => one.receivedBytes > 0),
    );
    const finishList = await startStalledList(world, listClient, churnPrefix);
    await churn.overwrite();
    await finishList();
    for (const [name, client] of clients) {
      client.bytesPerSecond = 100 * slowBytesPerSecond;
      const outcome = await journal.until(`the ${name} download ends`, () =>
        Promise.race([client.outcome, Bun.sleep(1_000).then(() => undefined)]),
      );
      journal.count(`${name} downloads that were ${outcome}`);
      const isRight = outcome === "complete" || (outcome === "broken off" && name === "stalled");
      journal.check("slow transfers complete", isRight ? [] : [`the ${name} download was ${outcome}`]);
    }
  } finally {
    listClient.close();
    for (const [, client] of clients) {
      client.bytesPerSecond = Infinity;
      client.close();
    }
  }
  await clearAway(world, churn);
}

export const churnBesideGrpcDownloads: Action = {
  isCalm: true,
  run(world) {
    const member = pick(world.rng, world.members.serving);
    return churnBesideDownloads(world, member, keyCounts.grpc, (speed) =>
      SnapshotClient.grpc(member, world.secrets.root, speed),
    );
  },
};

/** A kept snapshot is downloaded too, from the member that has it or through another. */
export const churnBesideRestDownloads: Action = {
  isCalm: true,
  async run(world) {
    const { journal, operator, members, secrets, rng } = world;
    const member = pick(rng, members.serving);
    await churnBesideDownloads(world, member, keyCounts.rest, (speed) =>
      SnapshotClient.rest(member, secrets.root, speed, "/snapshot"),
    );
    await journal.until("a snapshot is kept", () => operator.runJob("/snapshots", { at: member }));
    const { snapshots } = await operator.send<{ snapshots: { name: string }[] }>("GET", "/snapshots");
    for (const { name } of snapshots) {
      const path = `/snapshots/${name}/content`;
      const outcome = await SnapshotClient.rest(
        pick(rng, members.serving),
        secrets.root,
        slowBytesPerSecond,
        path,
      ).outcome;
      journal.check("slow transfers complete", outcome === "complete" ? [] : [`${path} was ${outcome}`]);
      await journal.until(`${name} is verified`, () => operator.runJob(`/snapshots/${name}/verify`));
      await operator.remove(`/snapshots/${name}`);
    }
  },
};
