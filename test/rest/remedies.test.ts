/**
 * No guard may refuse a remedy of troubleshooting.md or alerts.md in the state that it is meant for. Each row brings a
 * cluster into such a state, and asks the guards that stand in the way of a restart or a member change.
 */
import { afterEach, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { hex16 } from "../../src/base/ids";
import { checkStop } from "../../src/command/init/service/running-member";
import { parseCommandLine } from "../../src/config/parse";
import { DatabaseDamagedError } from "../../src/storage/jobs/job-thread";
import { untilCondition } from "../tools/conditions";
import { repositoryDir } from "../tools/install";
import { freePorts } from "../tools/server";
import { until } from "../tools/until";
import { runCommand } from "./commands";
import { RestHarness, untilFormed } from "./harness";

let members: RestHarness[] = [];
const stopped = new Set<RestHarness>();
afterEach(() => Promise.all(members.map(stop)));

async function stop(member: RestHarness): Promise<void> {
  if (stopped.has(member)) return;
  stopped.add(member);
  await member.stop();
}

async function startCluster(size = 3, flags: readonly string[] = []): Promise<void> {
  const urls = (await freePorts(size)).map((port) => `http://127.0.0.1:${port}`);
  const initial = `--initial-cluster=${urls.map((url, at) => `m${at}=${url}`).join(",")}`;
  const addresses = (url: string) => [`--initial-advertise-peer-urls=${url}`, `--listen-peer-urls=${url}`];
  members = await Promise.all(
    urls.map((url, at) => RestHarness.start([`--name=m${at}`, initial, ...addresses(url), ...flags])),
  );
  await untilFormed(members);
}

const memberAt = (at: number) => members[at]!.server.member;
const running = () => members.filter((member) => !stopped.has(member));

/** The values are small, because the alarm clears if a refused write leaves the database well below its quota. */
async function fillQuota(): Promise<void> {
  for (const member of running())
    await until("the member raises NOSPACE", async () => {
      await member.ask("PUT", `/kv/${crypto.randomUUID()}`, { body: randomBytes(3_000) });
      return member.server.member.alarms().some(({ memberID }) => memberID === member.server.member.id);
    });
}

function fillDisk(at: number): void {
  Object.defineProperty(memberAt(at).space, "isShort", { value: true });
}

function damage(at: number): void {
  memberAt(at).health.damage.note(new DatabaseDamagedError("a checksum does not match"));
}

async function raiseCorruptAlarm(at: number): Promise<void> {
  const body = JSON.stringify({ action: "ACTIVATE", alarm: "CORRUPT", memberID: String(memberAt(at).id) });
  expect((await fetch(`${members[0]!.url}/v3/maintenance/alarm`, { method: "POST", body })).ok).toBe(true);
}

async function deleteFile(at: number, name: string): Promise<void> {
  const { directory } = members[at]!;
  await memberAt(at).conditions.recheck();
  const state = readdirSync(directory).find((one) => /^state-\d+$/.test(one))!;
  rmSync(join(directory, state, name));
  await untilCondition(members[0]!.url, "restart-files", "was deleted");
}

/** Each step resolves with the guard's refusal, if any. */
type Step = () => Promise<string | undefined>;

async function refusalOf(line: string): Promise<string | undefined> {
  const endpoints = running().map(({ url }) => url);
  // `ctl` uses one endpoint, and the faulty member is never the first.
  const asked = line.startsWith("ctl") ? endpoints[0]! : endpoints.join(",");
  const { code, out, error } = await runCommand(asked, line.split(" "));
  return code === 0 ? undefined : out + error;
}

const restart =
  (at: number): Step =>
  () =>
    refusalOf(`status --safe-to-stop m${at}`);

const remove =
  (at: number): Step =>
  () =>
    refusalOf(`ctl member remove ${hex16(memberAt(at).id)}`);

/** The installer asks only the member on its own machine. */
const reinstall =
  (at: number): Step =>
  async () => {
    const parsed = parseCommandLine([`--name=m${at}`, `--listen-client-urls=${members[at]!.url}`], {});
    if (parsed.kind !== "server") throw new Error(JSON.stringify(parsed));
    const check = await checkStop(parsed, {});
    return check.kind === "refused" ? check.reason : undefined;
  };

const rollingRestart = [restart(0), restart(1), restart(2), reinstall(2)];
const replacement = [restart(2), reinstall(2), remove(2)];
const isStillFull: Step = async () =>
  memberAt(0).alarms().length >= 3 ? undefined : "the alarms have cleared";
const smallQuota = ["--quota-backend-bytes=200000"];

interface Row {
  readonly state: string;
  /** The headings of the sections that give this remedy. */
  readonly sections: readonly string[];
  /** By default, three members without managed mode are started. */
  readonly start?: () => Promise<unknown>;
  readonly cause: () => unknown;
  readonly remedy: readonly Step[];
}

const rows: readonly Row[] = [
  {
    state: "a setting must change",
    sections: [
      "Frequent leader changes",
      "Clients cannot connect",
      "Permission is denied",
      "The root password is lost",
      "A revision has been compacted",
      "The check before a restart fails",
      "Flags are out of date",
      "Backup flags have no effect",
      "The setup file is not applied",
      "KeelsonSlowDisk",
      "KeelsonQuotaAlmostFull",
    ],
    cause() {},
    remedy: rollingRestart,
  },
  {
    state: "the database is full",
    sections: ["Emergencies", "Writes fail or stall", "KeelsonOutOfSpace"],
    start: () => startCluster(3, smallQuota),
    cause: fillQuota,
    remedy: [...rollingRestart, isStillFull],
  },
  {
    state: "the database is full, and one of five members is down",
    sections: ["KeelsonOutOfSpace"],
    start: () => startCluster(5, smallQuota),
    cause: () => stop(members[4]!).then(fillQuota),
    remedy: [...rollingRestart, isStillFull],
  },
  {
    state: "all disks are almost full",
    sections: ["KeelsonDiskAlmostFull"],
    cause: () => [0, 1, 2].map(fillDisk),
    remedy: rollingRestart,
  },
  {
    state: "one disk is almost full",
    sections: ["KeelsonDiskAlmostFull"],
    cause: () => fillDisk(2),
    remedy: replacement,
  },
  {
    state: "a member is down",
    sections: [
      "A member does not start",
      "A member is unreachable or lagging",
      "Emergencies",
      "A member waits",
      "A master key is lost",
      "KeelsonMemberDown",
      "KeelsonVotersUnreachable",
      "KeelsonNoRedundancy",
    ],
    cause: () => stop(members[2]!),
    remedy: [restart(2), remove(2)],
  },
  {
    state: "a member is cut off from the others",
    sections: ["A member does not start", "No quorum", "KeelsonNoLeader", "KeelsonMemberWaiting"],
    cause: () => Promise.all(members.slice(0, 2).map(stop)),
    remedy: [reinstall(2)],
  },
  {
    state: "state.db-wal was deleted",
    sections: ["Files of a running member were deleted"],
    cause: () => deleteFile(2, "state.db-wal"),
    remedy: rollingRestart,
  },
  {
    state: "the database was deleted",
    sections: ["Files of a running member were deleted", "KeelsonWritesStalled"],
    cause: () => deleteFile(2, "state.db"),
    remedy: replacement,
  },
  {
    state: "a member is fenced",
    sections: ["A member is fenced"],
    cause: () => memberAt(2).fence.raise("its history differs"),
    remedy: replacement,
  },
  {
    state: "a CORRUPT alarm is active",
    sections: ["CORRUPT alarm", "KeelsonDataCorrupt"],
    cause: () => raiseCorruptAlarm(2),
    remedy: replacement,
  },
  {
    state: "a database is damaged",
    sections: ["Damaged database", "KeelsonDatabaseDamaged"],
    cause: () => damage(2),
    remedy: replacement,
  },
  {
    state: "two databases are damaged",
    sections: ["Damaged database", "KeelsonDatabaseDamaged"],
    cause: () => [1, 2].map(damage),
    remedy: replacement,
  },
  {
    state: "intended members are missing",
    sections: ["KeelsonBelowIntendedSize"],
    start: async () => (members = [await RestHarness.startManaged()]),
    async cause() {
      await refusalOf("scale 3 --timeout 1s");
      await until("the intended size is 3", () => memberAt(0).managed.record?.size === 3);
    },
    remedy: [() => refusalOf("scale 1")],
  },
];

test.each(rows)("the remedy is allowed when $state", async ({ start = startCluster, cause, remedy }) => {
  await start();
  await cause();
  for (const step of remedy) {
    let refusal: string | undefined;
    // As in etcd, a removal is refused during the first five seconds of a connection.
    await until("the step is allowed", async () => (refusal = await step()) === undefined, 15_000).catch(
      () => {},
    );
    expect(refusal).toBeUndefined();
  }
});

/** These mention a restart or a member change, but need no row. */
const exempt: Readonly<Record<string, string>> = {
  KeelsonCertificateExpiring: "needs no restart",
  KeelsonEncryptionFailing: "forbids a restart; see status-evidence.test.ts",
  KeelsonRepeatedRepairs: "warns against restarts",
  KeelsonStandbyNotFollowing: "is about a replaced source, not a member",
  "Peers have other data": "restarts only machines outside the cluster",
  "A migration stops": "replaces keys, not a member",
  "A kubeadm migration or upgrade fails": "says that no file is replaced",
  "A standby does not follow": "needs no restart",
};

test("every section that mentions a restart or a member change has a row", () => {
  const sections = ["troubleshooting.md", "alerts.md"].flatMap((page) =>
    readFileSync(join(repositoryDir, "web/docs", page), "utf8").split(/^#{2,3} /m),
  );
  const headingOf = (section: string) => section.split("\n")[0]!;
  const listed = new Set([...rows.flatMap((row) => row.sections), ...Object.keys(exempt)]);
  const relevant = sections.filter((text) => /\b(restart|replace|stop that|keelson scale)/i.test(text));
  expect(relevant.map(headingOf).filter((heading) => !listed.has(heading))).toEqual([]);
  expect([...listed.difference(new Set(sections.map(headingOf)))]).toEqual([]);
});
