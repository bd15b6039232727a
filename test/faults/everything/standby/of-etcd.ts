/** Runs a standby of a real etcd beside the seed's cluster, through the seed's events and to one ending. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { olderEtcdTools } from "../../../tools/etcd";
import { freePorts } from "../../../tools/server";
import { shuffled } from "../draw";
import type { World } from "../world";
import { StandbyCluster } from "./cluster";
import { FollowedEtcd } from "./etcd";
import { type EventName, events } from "./events";
import { Observer } from "./observer";
import { catchUp, type Scene, type Step } from "./scene";

export const ensureEarlierEtcd = (): string => olderEtcdTools["3.6"].ensure();

/** Two consecutive seeds have all events. The others are drawn, so that any two events can meet. */
function eventsOf({ seed, rng }: World): EventName[] {
  const names = Object.keys(events) as EventName[];
  return shuffled(
    rng,
    names.filter((_, at) => (at + seed) % 2 === 0 || rng.below(4) === 0),
  );
}

export async function followEtcd(world: World, ending: Step): Promise<void> {
  const { journal, operator, secrets, rng, seed } = world;
  const names = eventsOf(world);
  // Each event waits for retries or elections, and the ending may wait a minute for a snapshot.
  journal.extend(30_000 * names.length + 60_000);
  const directory = mkdtempSync(join(world.directory, "standby-"));
  const [client = 0, peer = 0, link = 0] = await freePorts(3);
  await using resources = new AsyncDisposableStack();
  const etcd = resources.use(new FollowedEtcd(journal, directory, { client, peer, link }, rng.fork(1)));
  if (names.includes("upgrade etcd")) etcd.executable = ensureEarlierEtcd();
  await etcd.start();
  await etcd.enableAuthentication();
  etcd.record();
  await etcd.write(100);
  etcd.startWriter();

  const flags = etcd.standbyFlags(names.includes("expire the token"));
  const standby = resources.use(
    await StandbyCluster.create(journal, directory, seed % 3 === 0 ? 1 : 3, flags),
  );
  await standby.launch();
  const observer = resources.adopt(new Observer(journal, standby), (one) => one.stop());
  const [backups, { recipient, file }] = [mkdtempSync(join(directory, "backups-")), secrets.newAgeKey()];
  const restoreFlags = [`--restore-from=${backups}`, `--restore-identity-file=${file}`];
  const scene: Scene = { journal, standby, observer, etcd, rng, operator, restoreFlags };
  await catchUp(scene);
  await journal.until("all members of the standby vote", () => standby.hasAllVoters());
  const schedule = { when: "24h", to: [backups], logInterval: "1s", recipients: [recipient] };
  await journal.until("the standby has a backup schedule", () =>
    standby.call(standby.members[0]!, "PUT", "/backups/schedule", schedule),
  );

  for (const name of names) {
    journal.note(`standby event: ${name}`);
    await events[name](scene);
    await catchUp(scene);
    journal.count(`standby event: ${name}`);
  }
  await ending(scene);
}
