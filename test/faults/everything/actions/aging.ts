/** Days and a year pass between a backup and its restore. */
import { dayMs } from "../../../../src/base/text/duration";
import { checkBuildsCompared } from "../checks/builds";
import { LongReplay } from "../checks/long-replay";
import { type JobName, periodicJobs } from "../checks/periodic-jobs";
import { markedValue, pick } from "../draw";
import { operatorPrefix } from "../epoch";
import { retainedRevisions } from "../members";
import type { Action, World } from "../world";
import { mixBuilds } from "./builds";

const prefix = `${operatorPrefix}timed/`;
const dailyJobs: readonly JobName[] = [
  "session key rotation",
  "scheduled backup",
  "scrub",
  "log scrub",
  "history comparison",
  "stored state comparison",
  "trial restore",
];
/** A job that met an election is retried within an hour. So while one is missing, an hour is skipped now and then. */
const retry = { everyMs: 15_000, skippedMs: 61 * 60_000 };

/** Skips `days`, and waits until the daily jobs and `jobs` have run. */
async function pass(world: World, replay: LongReplay, days: number, jobs: readonly JobName[]): Promise<void> {
  const { calendar, journal, members, operator, tenant } = world;
  // The tenant's rate is measured in real time.
  await tenant.paused(async () => {
    const readLogs = () => members.serving.map(({ server }) => server!.log());
    const [logsBefore, archivedBefore] = [readLogs(), replay.operations.length];
    journal.note(`${days} days pass`);
    const since = new Date(calendar.nowMs() + days * dayMs).toISOString();
    const confirm = calendar.leap(days * dayMs);
    let leaptAtMs = performance.now();
    const missing = new Set([...dailyJobs, ...jobs]);
    await journal.until(`all jobs have run after ${days} days`, async () => {
      const { conditions = [] } = await operator.overview();
      const evidence = {
        logs: readLogs().map((log, at) => log.slice(logsBefore[at]!.length)),
        archived: replay.operations.slice(archivedBefore),
        verified: conditions.filter(
          ({ state, verifiedAt = "" }) => state === "verified" && verifiedAt >= since,
        ),
      };
      for (const name of missing) {
        if (!periodicJobs[name](evidence)) continue;
        missing.delete(name);
        journal.note(`job: ${name}`);
        journal.count(`job: ${name}`);
      }
      if (missing.size === 0) return true;
      if (performance.now() > leaptAtMs + retry.everyMs) {
        journal.note(`still waiting for: ${[...missing].join(", ")}`);
        journal.count("hours skipped while a job was missing");
        calendar.leap(retry.skippedMs);
        leaptAtMs = performance.now();
      }
      await Bun.sleep(200);
      throw new Error([...missing].join(", "));
    });
    confirm();
    checkBuildsCompared(world);
    tenant.forgetCharges();
  });
}

/** Returns the ID of a new lease with one key. */
async function grantLease({ operator }: World, ttl: number): Promise<string> {
  const { id } = await operator.send<{ id: string }>("POST", "/leases", { ttl });
  await operator.send("PUT", `/kv/${prefix}${id}?lease=${id}`, markedValue(id));
  return id;
}

/** Each entry names the version of the quota, so a replay whose versions have drifted rejects it, and the user with it. */
async function changeSetup({ operator }: World, user: string, keys: number): Promise<void> {
  await operator.send("POST", "/apply", { setup: { quotas: [{ prefix, keys: keys - 1 }] } });
  await operator.send("POST", "/apply", {
    setup: { quotas: [{ prefix, keys }], users: [{ name: user, noPassword: true }] },
  });
}

export const age: Action = {
  isCalm: true,
  async run(world) {
    const { journal, members, operator, schedule, secrets, rng } = world;
    await mixBuilds(world);
    const headers = { "idempotency-key": crypto.randomUUID() };
    const putOnce = () =>
      journal.until("an idempotent write succeeds", () =>
        operator.call<{ revision: string }>("PUT", `/kv/${prefix}once`, { body: "once", headers }),
      );
    // The current certificates expire within the year.
    secrets.issueCertificates(secrets.authorities, 2 * 365);
    const replay = new LongReplay(world, pick(rng, await schedule.archived()));
    await changeSetup(world, "leaver", 1_000);
    const [expiring, lasting] = [await grantLease(world, 300), await grantLease(world, 10 * 365 * 86_400)];
    const first = await putOnce();
    await operator.send("PUT", `/moments/at-${first.revision}`, { prefix });
    await operator.send("POST", "/rollbacks", {
      key: `${prefix}trial`,
      value: "unconfirmed",
      seconds: 3_600,
    });

    await pass(world, replay, 2, ["lease expiry", "lease checkpoint", "automatic rollback"]);
    await world.alarms.cleared();
    if ((await putOnce()).revision === first.revision)
      journal.problem("an idempotent result has not expired");
    else journal.count("job: expiry of idempotent results");
    await operator.remove("/label");

    await pass(world, replay, 365, [
      "session key deletion",
      "moment expiry",
      "data key rotation",
      "row conversion",
    ]);
    // Only new connections show that the renewed certificates are in use.
    for (const { name } of members.serving) members.network.reset(members.serving[0]!.name, name);
    await world.settle();

    // One of the clients compacts so often that it leaves nothing for auto compaction.
    await world.epoch.stopClients();
    const fill = () => operator.send("PUT", `/kv/${prefix}filler`, "");
    await Promise.all(Array.from({ length: retainedRevisions + 1 }, fill));
    await pass(world, replay, 8, ["session key deletion", "auto compaction", "backup retention"]);
    await changeSetup(world, "joiner", 2_000);
    await operator.remove("/users/leaver");
    await world.closeEpoch();

    // Both sides of the comparison come from backups, so it would miss what all backups lack.
    const rows = [...(await replay.compare())].filter(([name]) => !name.startsWith("key "));
    const has = (name: string, value = "") =>
      rows.some((row) => row[0].includes(name) && row[1].includes(value));
    const hasUser = (name: string) => has(`auth user ${Buffer.from(name).toString("base64url")}`);
    const facts = {
      users: hasUser("joiner") && !hasUser("leaver"),
      quotas: has(prefix, "2000"),
      leases: has(lasting) && !has(expiring),
    };
    for (const [what, holds] of Object.entries(facts))
      journal.check("a year of log restores", holds ? [] : [`the restored ${what} are wrong`]);
    await world.openEpoch();
  },
};
