/** How a standby of etcd ends: in a planned cut-over, or in a release after etcd was lost, restored or wiped. */
import { KV } from "../../../../src/proto/gen/etcd/rpc_pb";
import { versionOf } from "../../../check/kv-state";
import { succeeds } from "../change";
import { pick } from "../draw";
import { type Interruption, outputOf } from "../operator";
import { expectCause, expectKept, expectOutcome } from "./expectations";
import { digestOf } from "./observer";
import { catchUp, type Scene } from "./scene";

async function migrate(
  { operator, standby, journal }: Scene,
  flags: readonly string[],
  interruption?: Interruption,
): Promise<void> {
  const result = await operator.run(["migrate", "--yes", ...flags, ...standby.targetFlags], { interruption });
  journal.note(`keelson migrate: exit code ${result.code}: ${outputOf(result)}`);
  const isAsPlanned = interruption
    ? result.code !== 0 && interruption.after.test(result.stderr)
    : result.code === 0;
  if (!isAsPlanned) throw new Error(`keelson migrate exited with ${result.code}: ${outputOf(result)}`);
}

const cutOverFlags = ({ etcd }: Scene): string[] => ["--cut-over", `--from=${etcd.url}`, ...etcd.rootFlags];

async function isWritable({ standby }: Scene): Promise<boolean> {
  return succeeds(standby.call(await standby.leader(), "PUT", "/kv/promoted", {}), /read-only standby/);
}

/** The cluster has etcd's keys of `revision` and is writable, also after a restart with the flags that stayed behind. */
async function expectPromoted(
  scene: Scene,
  revision: number,
  isOwnRevision: (found: number) => boolean,
): Promise<void> {
  const { standby, journal, etcd } = scene;
  const wanted = digestOf(etcd.timeline().live("", "\0", revision));
  await standby.stop();
  await standby.launch();
  for (const member of standby.members) {
    const found = await journal.until(
      `${member.name} is no longer a standby`,
      async () => (await standby.overview(member)).standby === undefined && standby.read(member),
    );
    const digest = digestOf(found.kvs.map(versionOf));
    const problem = `${member.name} has ${digest} at revision ${found.revision}, and etcd had ${wanted} at ${revision}`;
    journal.check(
      "state after a promotion",
      digest === wanted && isOwnRevision(found.revision) ? [] : [problem],
    );
  }
  await journal.until("the promoted cluster accepts a write", () => isWritable(scene));
}

/** The client writes until etcd is frozen. */
export async function cutOver(scene: Scene): Promise<void> {
  const { etcd, observer } = scene;
  await migrate(scene, cutOverFlags(scene));
  await Promise.all([etcd.stopWriter(), observer.stop()]);
  await observer.compare([etcd]);
  await expectPromoted(scene, etcd.acknowledged, (found) => found === etcd.acknowledged);
}

/** Without a freeze, the command pauses the standby once the writes have stopped, and then checks for two more seconds that none arrives. */
export async function abandonCutOver(scene: Scene): Promise<void> {
  const { rng, journal, standby, etcd } = scene;
  for (const signal of ["SIGINT", "SIGKILL"] as const) {
    await etcd.stopWriter();
    await migrate(scene, [...cutOverFlags(scene), "--freeze-source=false"], {
      after: /paused the standby/,
      delayMs: rng.below(200),
      signal,
    });
    etcd.startWriter();
    if (rng.below(2) === 0) {
      const leader = await standby.leader();
      await standby.stop([leader]);
      await standby.launch([leader]);
    }
    await catchUp(scene);
    journal.check(
      "mistake has no effect",
      (await isWritable(scene)) ? ["an abandoned cut-over promoted the standby"] : [],
    );
  }
}

async function release(scene: Scene): Promise<void> {
  const { etcd, observer, standby, rng } = scene;
  await observer.stop();
  await observer.compare([etcd], true);
  const { revision } = await standby.read(await standby.leader());
  await migrate(scene, ["--release", `--old-passwords=${rng.below(2) === 0 ? "keep" : "remove"}`]);
  await expectPromoted(scene, revision, (found) => found >= revision + 1e9);
}

export async function releaseAfterLoss(scene: Scene): Promise<void> {
  await scene.etcd.destroy();
  await expectCause(scene, /refused/i);
  await release(scene);
}

/** The standby may be stopped until the new history has overtaken its own, so that the revision reveals nothing. */
async function replaceSource(scene: Scene, startAgain: () => Promise<void>): Promise<void> {
  const { etcd, standby, journal, rng } = scene;
  const revision = await etcd.revision();
  await catchUp(scene);
  const returns = pick(rng, ["at once", "when overtaken", "after a compaction"]);
  journal.count(`standbys that met a replaced etcd ${returns}`);
  if (returns !== "at once") await standby.stop();
  await etcd.destroy();
  await startAgain();
  const replacedAt = new Date().toISOString();
  // A compaction must leave evidence of the other history, so this key is never overwritten.
  await etcd.call(KV.method.put, { key: Buffer.from("replaced") });
  if (returns !== "at once") {
    while ((await etcd.revision()) <= etcd.auditor.through) await etcd.write(20);
    if (returns === "after a compaction")
      await etcd.call(KV.method.compact, { revision: BigInt(await etcd.revision()), physical: true });
    await standby.launch();
  }
  etcd.startWriter();
  await expectOutcome(scene, ["refuses"]);
  await expectKept(scene, revision, replacedAt);
  await etcd.stop();
  await release(scene);
}

export async function releaseAfterRestore(scene: Scene): Promise<void> {
  const { etcd, rng } = scene;
  await etcd.saveSnapshot();
  await etcd.write(20);
  await replaceSource(scene, async () => {
    await etcd.restoreSnapshot(pick(rng, [[], ["--bump-revision=1000000", "--mark-compacted"]]));
    await etcd.start();
  });
}

export function releaseAfterWipe(scene: Scene): Promise<void> {
  return replaceSource(scene, async () => {
    await scene.etcd.start();
    await scene.etcd.enableAuthentication();
  });
}
