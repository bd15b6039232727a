/**
 * Actions on data and backups written by the last release. The main cluster of the run has no such data, so the
 * actions start a separate cluster.
 */
import { join } from "node:path";
import { newestLevel } from "../../../../src/base/feature-level";
import type { BackupStatusJson } from "../../../../src/rest/operations/backups";
import type { OverviewJson } from "../../../../src/rest/operations/overview";
import { type ClusterMember, listed, startCluster } from "../../../tools/cluster";
import { ensureReleased, releasedLevel } from "../../../tools/released";
import { newManagedCluster } from "../../../tools/managed-cluster";
import { RestoreClient } from "../../../tools/restores";
import { startKeelson } from "../../../tools/server";
import { choose } from "../change";
import { pick, shuffled } from "../draw";
import { newName } from "../scratch";
import type { AgeKey } from "../secrets";
import type { Action, World } from "../world";
import { restart } from "./restarts";
import { inEffect } from "./setup-file";

const startTimeoutMs = 60_000;

async function withSetupFile(
  { secrets, journal }: World,
  setup: object,
  options: { dataDir: string; flags?: string[]; executable?: string },
  use: (api: RestoreClient) => Promise<void>,
): Promise<void> {
  const file = secrets.write("upgraded.yaml", JSON.stringify(setup));
  const flags = [`--apply-file=${file}`, "--bcrypt-cost=4", ...(options.flags ?? [])];
  const logFile = `${options.dataDir}-${newName("start")}.log`;
  const server = await startKeelson({ ...options, flags, logFile, readyTimeoutMs: startTimeoutMs });
  try {
    const api = new RestoreClient(server.url);
    await journal.until("the setup file is in effect", async () => {
      const { conditions = [] } = await api.ok<OverviewJson>("GET", "/overview");
      const own = conditions.find(({ name }) => name === "setup-file");
      if (!inEffect.test(own?.text ?? "")) throw new Error(JSON.stringify(own));
      return true;
    });
    await use(api);
  } finally {
    await server.stop();
  }
}

const statusOf = (api: RestoreClient) => api.ok<BackupStatusJson>("GET", "/backups/status");

/**
 * Replaces the backup recipients on the last release. The setup file still lists the old recipients during a recovery,
 * an upgrade and a later edit, and must not restore them.
 */
export const upgradeWithOutdatedFile: Action = {
  async run(world) {
    const { secrets, journal } = world;
    const base = join(world.directory, newName("single"));
    const [to, dataDir] = [`${base}-backups`, `${base}-data`];
    const [leaked, current] = [secrets.newAgeKey(), secrets.newAgeKey()];
    const setup = { backup: { schedule: "@yearly", to: [to], recipients: [leaked.recipient] } };
    const edited = (...recipients: AgeKey[]) => ({
      backup: { ...setup.backup, to: [newName(to)], recipients: recipients.map((one) => one.recipient) },
    });
    const laterFiles = choose(world, "later files", [
      () => [edited(leaked)],
      () => [edited(current), edited(leaked)],
      () => [edited(leaked, secrets.newAgeKey())],
    ]);
    await withSetupFile(world, setup, { dataDir, executable: ensureReleased() }, async (api) => {
      await api.ok("PUT", "/backups/schedule", {
        when: "@yearly",
        to: [to],
        recipients: [current.recipient],
      });
      await journal.until("a backup has the new recipient", async () =>
        (await statusOf(api)).destinations[0]?.newest?.recipients?.includes(current.recipient),
      );
    });
    const flags = [`--restore-from=${to}`, `--restore-identity-file=${current.file}`];
    const starts = { "a recovery": { dataDir: `${base}-recovered`, flags }, "an upgrade": { dataDir } };
    const editedAt = choose(world, "edit the file", Object.keys(starts));
    for (const [name, options] of Object.entries(starts))
      for (const file of [name === editedAt ? edited(leaked) : setup, ...laterFiles()])
        await withSetupFile(world, file, options, async (api) => {
          const found = (await statusOf(api)).recipients?.join();
          const problem = `after ${name} with the ${file === setup ? "same" : "edited"} file, backups are encrypted to ${found}`;
          journal.check("removed access stays removed", found === current.recipient ? [] : [problem]);
        });
  },
};

/** Rolling back the setup file must not restore old recipients, either after an upgrade or after a recovery. */
export const rollBackFileAfterUpgrade: Action = {
  async run(world) {
    const { secrets, journal } = world;
    const dataDir = join(world.directory, newName("single"));
    const to = `${dataDir}-backups`;
    const [first, second, current] = [secrets.newAgeKey(), secrets.newAgeKey(), secrets.newAgeKey()];
    const backUpWith = async (keys: AgeKey[], options = {}) => {
      const backup = {
        schedule: "@yearly",
        to: [to],
        keep: "100",
        recipients: keys.map((one) => one.recipient),
      };
      let status!: BackupStatusJson;
      await withSetupFile(world, { backup }, { dataDir, ...options }, async (api) => {
        await journal.until("a backup is taken", () => api.run("/backups"));
        status = await statusOf(api);
      });
      return status.destinations[0]!.newest!;
    };
    const released = { executable: ensureReleased() };
    const { name } = await backUpWith([first], released);
    await backUpWith([second], released);
    for (const key of [second, current]) await backUpWith([key]);
    const flags = [
      `--restore-from=${to}`,
      `--restore-backup=${name}`,
      `--restore-identity-file=${first.file}`,
    ];
    const starts = { "an upgrade": {}, "a recovery": { dataDir: `${dataDir}-recovered`, flags } };
    for (const [event, options] of Object.entries(starts))
      for (const keys of [[first], [second], []]) {
        const found = (await backUpWith(keys, options)).recipients?.join();
        const problem = `after ${event} and a rollback of the file, backups are encrypted to ${found}`;
        journal.check("removed access stays removed", found === current.recipient ? [] : [problem]);
      }
  },
};

/**
 * A member applies a forced recovery while it runs the last release. After its upgrade, the member must reject reads
 * at points in time that the recovery lost.
 */
export const upgradeAfterForce: Action = {
  async run({ journal }) {
    const cluster = await startCluster({ size: 1, kind: "keelson", executable: ensureReleased() });
    try {
      const [forced, joiner] = [cluster.members[0]!, await cluster.newMember()];
      await new RestoreClient(forced.clientUrl).ok("PUT", "/kv/key", "old");
      await forced.stop();
      // Times are exact to a second.
      await Bun.sleep(1_000);
      const lostAt = new Date().toISOString();
      await forced.start({ begin: ["--force-new-cluster"] }, startTimeoutMs);
      const begin = ["--name", joiner.name, "--join", forced.clientUrl];
      await joiner.start({ begin }, startTimeoutMs);
      await journal.until("the new member votes", async () =>
        (await listed(joiner)).every(({ learner }) => !learner),
      );
      await joiner.stop();
      await joiner.start({ begin, executable: process.env["KEELSON_BINARY"] ?? "" }, startTimeoutMs);
      const answer = await journal.until("the upgraded member answers", async () => {
        const response = await new RestoreClient(joiner.clientUrl).send("GET", `/kv/key?time=${lostAt}`);
        return response.status < 500 && response.text();
      });
      const isRefused = answer.includes("recovered after that time");
      journal.check("state after a recovery", isRefused ? [] : [`a read at ${lostAt} returns ${answer}`]);
    } finally {
      await cluster.kill();
    }
  },
};

/** The seed's cluster is already at the newest level. The member must work, and the status must say that the hold is too late. */
export const holdLevelTooLate: Action = {
  async run(world) {
    const { members, operator, journal } = world;
    await journal.until(
      "the cluster has the newest level",
      async () => (await operator.overview()).featureLevel === newestLevel,
    );
    const member = pick(world.rng, members.serving);
    await restart(world, member, [`--hold-feature-level=${releasedLevel}`]);
    await journal.until("the status says that the hold is too late", async () =>
      (await operator.overview()).conditions?.some(
        ({ name, text }) => name === "feature-level" && text.includes("no longer possible"),
      ),
    );
    await world.settle();
    await restart(world, member);
  },
};

/** A new managed cluster holds the level through a repair. Then the operator releases it, or first rolls a member back. */
export const holdAndReleaseLevel: Action = {
  async run(world) {
    const { journal, rng } = world;
    const cluster = await newManagedCluster({ size: 3 });
    const held = { env: { KEELSON_HOLD_FEATURE_LEVEL: String(releasedLevel) } };
    const levelAt = async ({ clientUrl }: ClusterMember) =>
      (await new RestoreClient(clientUrl).ok<OverviewJson>("GET", "/overview")).featureLevel;
    const startAgain = async (member: ClusterMember, options = {}): Promise<void> => {
      await member.kill();
      await cluster.launch(member, options);
      await cluster.voters();
    };
    try {
      for (const member of cluster.members) await cluster.launch(member, held);
      await cluster.voters();
      const [last, ...others] = shuffled(rng, cluster.members) as [ClusterMember, ...ClusterMember[]];
      await journal.until("the held level is reached", async () => (await levelAt(last)) === releasedLevel);
      for (const member of others) await startAgain(member);
      await choose(world, "what happens to the last holder", [
        () => cluster.wipe(last).then(() => startAgain(last, held)),
        () => startAgain(last, { ...held, executable: ensureReleased() }),
      ])();
      // The leader checks the level every second.
      await journal.linger(2_000);
      const level = await levelAt(last);
      journal.check("a held level does not rise", level === releasedLevel ? [] : [`the level is ${level}`]);
      await startAgain(last);
      await journal.until("the level rises", async () => (await levelAt(last)) === newestLevel);
    } finally {
      await cluster.kill();
    }
  },
};
