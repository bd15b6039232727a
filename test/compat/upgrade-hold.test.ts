/** `--hold-feature-level` without managed mode. `upgrade-all-features.test.ts` covers managed mode. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { newestLevel } from "../../src/base/feature-level";
import { type ClusterMember, listed, startCluster } from "../tools/cluster";
import { runToEnd } from "../tools/install";
import { ensureReleased, releasedLevel } from "../tools/released";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { Stage } from "./migration/support";
import { contentsOf, expectInSync, overviewOf, putMany } from "./standby/support";

const holding = { env: { KEELSON_HOLD_FEATURE_LEVEL: String(releasedLevel) } };
const released = () => ({ executable: ensureReleased() });

function untilCondition(server: Server, text: string): Promise<void> {
  return until(`the status says "${text}"`, async () =>
    (await overviewOf(server)).conditions!.some(
      (one) => one.name === "feature-level" && one.text.includes(text),
    ),
  );
}

async function lead(member: ClusterMember): Promise<void> {
  const { id } = (await listed(member)).find(({ name }) => name === member.name)!;
  runToEnd([...keelsonCommand(), "ctl", "move-leader", id, `--endpoints=${member.cluster.endpoints}`]);
}

test("an upgraded leader obeys a follower's hold, and accepts a new member whose hold comes too late", async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = await startCluster({
    size: 2,
    kind: "keelson",
    firstStart: ({ name }) => (name === "m1" ? released() : holding),
  });
  stack.defer(() => cluster.kill());
  const [leader, holder] = [cluster.members[0]!, cluster.members[1]!];
  const level = async () => (await overviewOf(leader.server!)).featureLevel;
  await leader.stop();
  await leader.start();
  if ((await cluster.leader()) !== leader) await lead(leader);
  await untilCondition(leader.server!, `Holding the feature level at ${releasedLevel}`);
  // The leader checks the level every second.
  await Bun.sleep(2_500);
  expect(await level()).toBe(releasedLevel);

  await holder.stop();
  await holder.start();
  await until("the level rises", async () => (await level()) === newestLevel);
  if ((await cluster.leader()) !== leader) await lead(leader);
  const joiner = await cluster.newMember();
  await joiner.start({ begin: ["--name", joiner.name, "--join", leader.clientUrl], ...holding }, 60_000);
  await untilCondition(
    leader.server!,
    `a rollback to a release of level ${releasedLevel} is no longer possible`,
  );
});

test("a standby and its source return to the last release after a held upgrade, and then finish it", async () => {
  await using stage = new Stage();
  const backups = join(scratchDir("hold"), "backups");
  const servers: { source?: Server; standby?: Server } = {};
  const replace = async (role: keyof typeof servers, options: object, flags: string[]): Promise<Server> => {
    const earlier = servers[role];
    await earlier?.stop();
    const place = earlier && { dataDir: earlier.dataDir, port: earlier.port };
    return (servers[role] = await stage.own(
      startKeelson({ ...options, ...place, flags, readyWhen: "serving" }),
    ));
  };
  const runWith = async (name: string, options: object) => {
    const source = await replace("source", options, [`--backup-to=${backups}`, "--backup-schedule=@yearly"]);
    const standby = await replace("standby", options, [`--standby-of=${source.url}`]);
    await putMany(stage.client(source.url), `${name}/`, 5);
    await expectInSync(standby, stage.client(standby.url), stage.client(source.url));
    return { source, standby };
  };

  await runWith("before", released());
  const held = await runWith("held", holding);
  await untilCondition(held.source, "Waiting: replacing the whole store");
  // The last release must be able to read the report on the source, which is part of the standby's record.
  await until("the standby has a report on its source", async () =>
    (await overviewOf(held.standby)).conditions!.some(
      ({ name, state }) => name === "standby-source" && state !== "not-checked",
    ),
  );
  const { kvs } = await contentsOf(stage.client(held.source.url));
  runToEnd([...keelsonCommand(), "backup", "now", `--endpoints=${held.source.url}`]);
  await held.source.stop();
  const recovered = await stage.own(startKeelson({ ...released(), flags: [`--restore-from=${backups}`] }));
  expect((await contentsOf(stage.client(recovered.url))).kvs).toEqual(kvs);
  await recovered.stop();

  const back = await runWith("back", { ...released(), ...holding });
  expect((await overviewOf(back.source)).featureLevel).toBe(releasedLevel);
  expect((await contentsOf(stage.client(back.source.url))).kvs).toEqual(expect.arrayContaining(kvs));

  for (const server of Object.values(await runWith("finished", {})))
    await until("the level rises", async () => (await overviewOf(server)).featureLevel === newestLevel);
});
