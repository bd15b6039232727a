/** A script migrates from etcd into the cluster. It is interrupted, resumes, and runs again long after the cut-over. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { KvTimeline, versionOf } from "../../../check/kv-state";
import { differenceAt } from "../checks/states";
import { pick } from "../draw";
import { EtcdSource } from "../etcd-source";
import { type Interruption, outputOf } from "../operator";
import type { CommandResult } from "../running-command";
import { newSecret } from "../secrets";
import type { Action, World } from "../world";
import { restart } from "./restarts";
import { revokeToken } from "./revocation";

/** The command prints these as it proceeds. It always reaches the last one while the source has writers. */
const stages = [
  "saving the target",
  "resetting the target",
  "replacing the target's users",
  "waiting for writes",
];

async function runScript(
  world: World,
  source: EtcdSource,
  interruption?: Interruption,
  flags = ["--reset-target"],
): Promise<CommandResult> {
  const { operator, journal } = world;
  const target = operator
    .connectionFlags()
    .map((flag) => flag.replace("--", "--to-").replace("-endpoints", ""));
  const result = await operator.run(
    // A source that stays writable gives the repetitions something to copy.
    [
      "migrate",
      ...flags,
      "--yes",
      "--cut-over",
      "--freeze-source=false",
      `--from=${source.server.url}`,
      ...target,
    ],
    { interruption },
  );
  journal.note(`keelson migrate: exit code ${result.code}: ${outputOf(result)}`);
  return result;
}

async function interrupt(world: World, source: EtcdSource): Promise<void> {
  const { rng, journal, members } = world;
  const [stage, signal] = [pick(rng, stages), pick(rng, ["SIGINT", "SIGKILL"] as const)];
  const after = new RegExp(`${stage}|${stages.at(-1)}`);
  const result = await source.writeDuring(
    runScript(world, source, { after, delayMs: rng.below(100), signal }),
  );
  const reached = after.exec(result.stderr)?.[0];
  if (result.code === 0 || reached === undefined)
    throw new Error(`the migration was not interrupted: ${outputOf(result)}`);
  journal.count(`migrations interrupted while ${reached}`);
  if (rng.below(2) === 0) await restart(world, pick(rng, members.serving));
}

/** The command may refuse or do nothing, but must not fail for an unrelated reason, which would prove nothing. */
async function repeat(world: World, source: EtcdSource): Promise<void> {
  const { operator, journal } = world;
  const readAccess = async () =>
    JSON.stringify([await operator.send("GET", "/users"), await operator.send("GET", "/roles")]);
  await world.epoch.write(operator.anyMember());
  const before = await readAccess();
  const result = await runScript(world, source);
  const after = await readAccess();
  journal.check(
    "removed access stays removed",
    after === before ? [] : [`a repeated migration changed ${before} to ${after}`],
  );
  const isIntended =
    result.code === 0 || /already|finished|completed/.test(result.stderr.trim().split("\n").at(-1)!);
  journal.check(
    "mistake has no effect",
    isIntended ? [] : [`a repeated migration failed: ${outputOf(result)}`],
  );
  await world.settle();
  if (after !== before) throw new Error("the history cannot continue after a repeated migration");
}

export const migrate: Action = {
  isCalm: true,
  async run(world) {
    const { operator, journal, secrets, restorable, schedule, rng } = world;
    const source = world.resources.use(await EtcdSource.start(mkdtempSync(join(world.directory, "source-"))));
    const password = newSecret();
    await source.populate({ tenant: secrets.tenantPassword, pod: "", departed: password, leaked: password });
    await world.closeEpoch();
    // A backup of a partial copy matches no history.
    restorable.isSuspended = true;
    for (let left = 1 + rng.below(2); left > 0; left--) await interrupt(world, source);
    await source.write();
    const expire = await source.hold();
    const resumed = await runScript(world, source);
    if (resumed.code !== 0) throw new Error(`the migration did not resume: ${outputOf(resumed)}`);
    const wanted = await source.state();
    // Nobody renews the source's leases any more. The target has no write yet that would stop a repetition.
    await expire();
    await runScript(world, source, undefined, []);
    const found = await world.openReplacedEpoch();
    const difference = differenceAt(new KvTimeline([], wanted), found.revision, found.kvs.map(versionOf));
    journal.check("state after a migration", difference === undefined ? [] : [difference]);
    await schedule.archived();
    restorable.isSuspended = false;

    await operator.remove("/users/departed");
    await revokeToken(world, "leaked", password);
    // A forgotten client may still write to the source.
    if (rng.below(2) === 0) await source.write();
    await repeat(world, source);
    world.lastSteps.push(() => repeat(world, source));
  },
};
