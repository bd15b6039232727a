/** Each dependency has each of its faults in turn, while the cluster needs it. */
import { randomBytes } from "node:crypto";
import { messageOf } from "../../../../src/base/errors";
import { choose, viaCommand, viaRest } from "../change";
import { backupConditions } from "../checks/alarms";
import { clearlyOverdueMs } from "../checks/backup-age";
import { pick, shuffled } from "../draw";
import { type Trouble, type TroubleKind, troubleKinds } from "../outside/trouble";
import type { Action, World } from "../world";
import { changeMasterKey, switchToNextKmsKey } from "./keys";
import { restoreAfterLoss } from "./recoveries";

/** The time in which a fault that has hit a request shows in the responses. */
const effectMs = 1_500;

function untilHit({ journal }: World, trouble: Trouble, provoke = (): unknown => undefined): Promise<true> {
  return journal.until(`a request finds the ${trouble.dependency} ${trouble.kind}`, async () => {
    if (trouble.hits.length > 0) return true;
    await provoke();
    return false;
  });
}

/** The dependency is still in trouble, and the clients must not notice. */
async function checkServed({ journal, epoch, outsideText, operator }: World): Promise<void> {
  await journal.linger(effectMs);
  await epoch.write(await operator.leader());
  journal.check("no write is refused", []);
  await outsideText.sweep(await operator.leader());
}

/** Returns why the verification has failed. */
async function verify(world: World, destination: string): Promise<string | undefined> {
  const { operator, schedule } = world;
  const { series = "" } = (await schedule.status(false)).destinations.find(
    (one) => one.destination === destination,
  )!;
  const at = operator.anyMember();
  if (choose(world, "verify backups", [true, false]))
    return viaCommand(["backup", "verify", destination, `--series=${series}`])(world, at).then(
      () => undefined,
      messageOf,
    );
  const query = new URLSearchParams({ destination, series });
  const { id } = await operator.call<{ id: string }>("POST", `/backups/verify?${query}`, { at });
  const { sound, problem } = await operator.finish<{ sound: boolean; problem: string }>(id, at);
  return sound ? undefined : problem;
}

/** Backups and verifications may fail meanwhile, but the files are intact, and nothing may say otherwise. */
async function troubleDestination(world: World, destination: string): Promise<void> {
  const { journal, operator, schedule, destinations, restorable, rng } = world;
  const trouble = destinations.troubleOf(destination);
  await schedule.archived();
  for (const kind of shuffled(rng, troubleKinds)) {
    trouble.start(kind, { percent: 30 });
    const backUp = choose(world, `back up while ${kind}`, [
      viaRest("POST", "/backups"),
      viaCommand(["backup", "now"]),
    ]);
    const backup = backUp(world, operator.anyMember()).then(() => undefined, messageOf);
    const jobs = Promise.all([backup, verify(world, destination).catch(messageOf)]);
    await untilHit(world, trouble);
    await checkServed(world);
    trouble.end();
    const damage = (await jobs).filter((error) => /corrupt|truncated|damaged/.test(error ?? ""));
    journal.check(
      "no false alarm",
      damage.map((error) => `while the ${trouble.dependency} was ${kind}: ${error}`),
    );
  }
  await journal.until(`${destination} passes a verification`, async () => {
    const problem = await verify(world, destination);
    if (problem !== undefined) throw new Error(problem);
    return true;
  });
  await restorable.check(destination, true);
}

export const troubleBucket: Action = {
  mayFail: backupConditions,
  isCalm: true,
  run: (world) => troubleDestination(world, world.destinations.bucket),
};

export const troubleDirectory: Action = {
  mayFail: backupConditions,
  isCalm: true,
  run: (world) => troubleDestination(world, world.destinations.folder),
};

/** No upload fails, but the log arrives later and later. The minutes are skipped while one segment is on its way. */
export const lagArchive: Action = {
  isCalm: true,
  async run(world) {
    const { journal, calendar, schedule, destinations, backupAge, restorable, tenant, rng } = world;
    const destination = destinations.bucket;
    const trouble = destinations.troubleOf(destination);
    const write = (padding = "") => world.epoch.write(pick(rng, world.members.serving), padding);
    await schedule.archived();
    await trouble.during("slow", { bytesPerSecond: 5_000 }, async () => {
      await write(randomBytes(150_000).toBase64());
      await journal.linger(3_000);
      await write();
      backupAge.noteWrites();
      // The tenant's rate is measured in real time.
      await tenant.paused(async () => {
        const confirm = calendar.leap(clearlyOverdueMs + 5_000);
        await journal.until("the cluster has followed the leap", async () => {
          await write();
          const other = (await schedule.status(false)).destinations.find(
            (one) => one.destination !== destination,
          );
          return Date.parse(other?.archivedUntil ?? "") > calendar.nowMs() - clearlyOverdueMs / 2;
        });
        await journal.linger(500);
        confirm();
        tenant.forgetCharges();
      });
      for (let round = 0; round < 6; round++, await Bun.sleep(300))
        if (((await backupAge.check()).get(destination) ?? 0) > clearlyOverdueMs)
          journal.count("statuses checked while the archive was minutes behind");
      const silent = (await schedule.status(false)).destinations.filter(
        (one) => one.recoveryPointAgeMs === undefined,
      );
      journal.check(
        "age of the backups is true",
        silent.map((one) => `the status has no age for ${one.destination}`),
      );
    });
    await restorable.check(destination, false);
  },
};

/** A member restarts during each fault, waits for its key, and starts once it gets it. */
async function restartWithoutKey(world: World, trouble: Trouble): Promise<void> {
  const { journal, members, epoch, outsideText, rng } = world;
  const kinds: readonly TroubleKind[] = ["slow", "hanging", "cut off", "failing"];
  for (const kind of shuffled(rng, kinds)) {
    const [member, other] = shuffled(rng, members.serving);
    await members.stop(member!);
    await trouble.during(kind, { percent: 100 }, async () => {
      await members.launch(member!);
      await untilHit(world, trouble);
      if (kind === "cut off" || kind === "failing") await members.reaches(member!, /key/);
      await journal.linger(effectMs);
      await outsideText.sweep(member!);
      await epoch.write(other!);
      journal.check("no write is refused", []);
      await outsideText.sweep(other!);
      // Only a hang keeps the member from starting.
      if (kind === "hanging") return;
      trouble.start(kind, { percent: 20 });
      await members.ready(member!);
    });
    await members.ready(member!);
  }
}

export const troubleKeyCommand: Action = {
  masterKey: "command",
  isCalm: true,
  async run(world) {
    const trouble = world.outside["key command"];
    await trouble.during("out of date", {}, () => changeMasterKey(world, "command"));
    await restartWithoutKey(world, trouble);
  },
};

export const troubleKms: Action = {
  masterKey: "kms",
  isCalm: true,
  async run(world) {
    const trouble = world.outside.KMS;
    await trouble.during("out of date", {}, () => switchToNextKmsKey(world));
    await restartWithoutKey(world, trouble);
  },
};

export const troubleProvider: Action = {
  isCalm: true,
  async run(world) {
    const { outside, pod, rng } = world;
    const trouble = outside["identity provider"];
    for (const kind of shuffled(rng, troubleKinds))
      await trouble.during(kind, { percent: 70 }, async () => {
        await untilHit(world, trouble, () => pod.useNewKey());
        await checkServed(world);
      });
  },
};

/** The spans that the members have dropped since they started. */
async function droppedSpans({ members }: World): Promise<number> {
  let spans = 0;
  for (const member of members.serving) {
    const metrics = await (await fetch(`${members.metricsUrl(member)}/metrics`)).text();
    for (const [, count] of metrics.matchAll(/^keelson_tracing_dropped_spans_total\S* (\d+)$/gm))
      spans += Number(count);
  }
  return spans;
}

export const troubleCollector: Action = {
  isCalm: true,
  async run(world) {
    const { journal, outside, collector, rng } = world;
    const trouble = outside["trace collector"];
    for (const kind of shuffled(rng, troubleKinds)) {
      const droppedBefore = await droppedSpans(world);
      await trouble.during(kind, { percent: 100 }, async () => {
        await untilHit(world, trouble);
        await checkServed(world);
        if (kind === "slow") return;
        await journal.until(
          "the lost spans are counted",
          async () => (await droppedSpans(world)) > droppedBefore,
        );
      });
      const acceptedBefore = collector.acceptedRequests;
      await journal.until("spans arrive again", () => collector.acceptedRequests > acceptedBefore);
    }
  },
};

/** After the loss of all volumes, the members wait for the operator, and then for a destination that works badly. */
export const restoreThroughTrouble: Action = {
  isCalm: true,
  async run(world) {
    const { journal, members, destinations, outsideText, rng } = world;
    const destination = pick(rng, destinations.all);
    const trouble = destinations.troubleOf(destination);
    async function sweepAll(): Promise<void> {
      for (const member of members.serving) await members.reaches(member, /./);
      await journal.linger(2 * effectMs);
      for (const member of members.serving) await outsideText.sweep(member);
    }
    await restoreAfterLoss(world, destination, {
      async before() {
        await members.launchAll(members.serving, [`--prevent-empty-start=${destination}`]);
        await sweepAll();
        await members.stopAll(members.serving);
        trouble.start("failing", { percent: 100 });
      },
      async meanwhile() {
        await untilHit(world, trouble);
        await sweepAll();
        trouble.start(pick(rng, ["slow", "cut off", "failing"] as const), { percent: 5 });
        await world.operator.converged();
        trouble.end();
      },
    });
  },
};
