/** Members of a managed cluster lose or damage their data, and are repaired with nobody's help. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Database } from "bun:sqlite";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { put } from "../tools/backups";
import type { ClusterMember } from "../tools/cluster";
import {
  type ManagedCluster,
  newManagedCluster,
  startManagedCluster,
  waitsWith,
} from "../tools/managed-cluster";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { filesUnder, writeGarbageAfter } from "./disks";
import { randomText } from "../tools/random-text";

const value = "a value that is going to be damaged";
const databaseFiles = /state\.db(-wal)?$/;

/** Changes `text` wherever the matching files have it. Returns the number of changes. */
function overwrite(directory: string, files: RegExp, text: string): number {
  let count = 0;
  for (const { path } of filesUnder(directory).filter((file) => files.test(file.path))) {
    const bytes = readFileSync(path);
    for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1), count++)
      writeGarbageAfter(path, at, Buffer.from("A"));
  }
  return count;
}

function damage(directory: string, files: RegExp): void {
  expect(overwrite(directory, files, value)).toBeGreaterThan(0);
}

const get = async ({ clientUrl }: ClusterMember, key: string) =>
  (await fetch(`${clientUrl}/api/v1/kv/${key}`)).text();
const setAsideIn = (directory: string) =>
  readdirSync(directory).filter((name) => name.startsWith("set-aside"));

/** Expects that `fault` gives `member` a new id, leaves the others alone, and loses nothing. */
async function expectRepair(
  cluster: ManagedCluster,
  member: ClusterMember,
  fault: () => Promise<unknown>,
): Promise<void> {
  const before = await cluster.voters();
  await put(member.clientUrl, "latest", before[member.name]!);
  await fault();
  let after = before;
  await until("it has a new id", async () => {
    after = await cluster.voters(cluster.members);
    return after[member.name] !== before[member.name];
  });
  expect({ ...after, [member.name]: "" }).toEqual({ ...before, [member.name]: "" });
  expect([await get(member, "key"), await get(member, "latest")]).toEqual([value, before[member.name]!]);
}

function keelson(...args: string[]): Promise<number> {
  return Bun.spawn([...keelsonCommand(), ...args], { stdout: "ignore", stderr: "ignore" }).exited;
}

// A second repair of one member has to wait, so each test has its own member.
describe("at startup", () => {
  let cluster: ManagedCluster;
  const walOf = ({ dataDir }: ClusterMember) => `${dataDir}-wal`;
  const launch = (member: ClusterMember) => cluster.launch(member, { flags: [`--wal-dir=${walOf(member)}`] });

  beforeAll(async () => {
    cluster = await newManagedCluster({ size: 3 });
    for (const member of cluster.members) {
      for (const directory of [member.dataDir, walOf(member)])
        mkdirSync(join(directory, "lost+found"), { recursive: true });
      await launch(member);
    }
    await cluster.voters();
    await put(cluster.members[0]!.clientUrl, "key", value);
  });
  afterAll(() => cluster.kill());

  test("a newer format is not treated as corruption: the member exits and changes nothing", async () => {
    const member = cluster.members[0]!;
    const before = await cluster.voters();
    await member.stop();
    const setFormat = (format: number): number => {
      using database = new Database(join(member.dataDir, "state-1", "state.db"));
      const { user_version: previous } = database
        .query<{ user_version: number }, []>("PRAGMA user_version")
        .get()!;
      database.run(`PRAGMA user_version = ${format}`);
      return previous;
    };
    const format = setFormat(1_000);
    const server = await launch(member);
    expect((await server.exit()).code).toBe(1);
    expect(server.log()).toContain("written by a newer Keelson");
    expect(setAsideIn(member.dataDir)).toEqual([]);
    setFormat(format);
    await launch(member);
    expect(await cluster.voters()).toEqual(before);
  });

  test("a database that cannot be opened is not treated as corrupt", async () => {
    const member = cluster.members[0]!;
    const before = await cluster.voters();
    await member.stop();
    // Unlike missing permissions, this stops root too.
    const path = join(member.dataDir, "state-1", "state.db");
    renameSync(path, `${member.dataDir}.db`);
    mkdirSync(path);
    const server = await launch(member);
    expect((await server.exit()).code).toBe(1);
    expect(setAsideIn(member.dataDir)).toEqual([]);
    rmSync(path, { recursive: true });
    renameSync(`${member.dataDir}.db`, path);
    await launch(member);
    expect(await cluster.voters()).toEqual(before);
  });

  test("a damaged database is repaired", async () => {
    const member = cluster.members[0]!;
    await expectRepair(cluster, member, async () => {
      await member.stop();
      damage(member.dataDir, databaseFiles);
      await launch(member);
    });
    expect(member.server!.log()).toContain("the state database is damaged");
    expect(member.server!.log()).not.toContain("then remove this member and add it again");
  });

  test("a damaged log is set aside in its own directory, and deleted once the member votes again", async () => {
    const member = cluster.members[1]!;
    await expectRepair(cluster, member, async () => {
      await member.stop();
      damage(walOf(member), /./);
      await launch(member);
    });
    expect(member.server!.log()).toMatch(/the log is damaged.*the old data is retained/s);
    const directories = [member.dataDir, walOf(member)];
    await until("the old files are gone", () => directories.flatMap(setAsideIn).length === 0);
    expect(directories.map((directory) => existsSync(join(directory, "lost+found")))).toEqual([true, true]);
  });

  test("a missing log is repaired", async () => {
    const member = cluster.members[2]!;
    await expectRepair(cluster, member, async () => {
      await member.kill();
      rmSync(walOf(member), { recursive: true });
      await launch(member);
    });
  });
});

describe("in a cluster that keeps running", () => {
  let cluster: ManagedCluster;
  const repaired = new Set<ClusterMember>();

  async function nextFollower(): Promise<ClusterMember> {
    const leader = await cluster.leader();
    const member = cluster.members.find((one) => one !== leader && !repaired.has(one)) ?? leader;
    repaired.add(member);
    return member;
  }

  beforeAll(async () => {
    const backups = ["--backup-schedule=@yearly", `--backup-to=${join(scratchDir("repair"), "backups")}`];
    // Only a leader that stays in office remembers what a member has acknowledged.
    cluster = await startManagedCluster({ size: 3, flags: [...backups, "--election-timeout=2000"] });
    await put(cluster.members[0]!.clientUrl, "key", value);
  });
  afterAll(() => cluster.kill());

  test("a data directory that was rolled back is repaired", async () => {
    const member = await nextFollower();
    const copy = `${member.dataDir}-copy`;
    await member.stop();
    cpSync(member.dataDir, copy, { recursive: true });
    await cluster.launch(member);
    await expectRepair(cluster, member, async () => {
      await put(member.clientUrl, "acknowledged", "by this member too");
      await cluster.wipe(member);
      renameSync(copy, member.dataDir);
      await cluster.launch(member);
    });
    expect(member.server!.log()).toContain('"cause":"rolled-back"');
  });

  test("fatal corruption is repaired at the next start", async () => {
    const member = await nextFollower();
    const leader = await cluster.leader();
    const doomedValue = "a value that only this key has";
    const doomed = Array.from({ length: 10 }, () => randomText(3_500) + doomedValue).join("");
    await put(leader.clientUrl, "doomed", doomed);
    // Unlike `doomedValue`, this is still in the file in the second round.
    const marker = doomedValue.slice(1);
    await expectRepair(cluster, member, async () => {
      // A checkpoint that runs while the files are being damaged can leave an intact copy, so this may take two rounds.
      for (let round = 0; round < 3 && member.running; round++) {
        // Pushes the pages of that value out of SQLite's cache.
        for (let count = 0; count < 12; count++) await put(leader.clientUrl, "filler", randomText(1_000_000));
        await until("the row is in the database file", () =>
          filesUnder(member.dataDir).some(
            ({ path }) => path.endsWith("state.db") && readFileSync(path).includes(marker),
          ),
        );
        overwrite(member.dataDir, databaseFiles, doomedValue);
        // Every member must read the value to apply this.
        const compare = [{ key: btoa("doomed"), target: "VALUE", value: "" }];
        const txn = { compare, failure: [{ request_put: { key: btoa("round"), value: btoa(`${round}`) } }] };
        const response = await fetch(`${leader.clientUrl}/v3/kv/txn`, {
          method: "POST",
          body: JSON.stringify(txn),
        });
        expect(response.status).toBe(200);
        await until(
          "it exits, or has applied the transaction",
          async () =>
            !member.running || (await get(member, "round?serializable").catch(String)) === `${round}`,
        );
      }
      expect([member.server!.exited?.code, readdirSync(member.dataDir)]).toEqual([
        1,
        expect.arrayContaining(["damage-found"]),
      ]);
      await cluster.launch(member);
    });
    expect(readdirSync(member.dataDir)).not.toContain("damage-found");
  });

  test("damage that a backup finds is repaired without an exit", async () => {
    const member = await cluster.leader();
    const { pid } = member.server!;
    await expectRepair(cluster, member, async () => {
      damage(member.dataDir, databaseFiles);
      await until("the damage is found", async () => {
        await fetch(`${member.clientUrl}/api/v1/backups`, { method: "POST" });
        await Bun.sleep(300);
        return member.server!.log().includes("the database is damaged");
      });
    });
    expect([member.running, member.server!.pid]).toEqual([true, pid]);
  });

  test("one process goes from member to removed, waits, and becomes a member again", async () => {
    const [first, second, last] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const { pid } = last.server!;
    await expectRepair(cluster, last, async () => {
      expect(await keelson("scale", "2", `--endpoints=${first.clientUrl}`)).toBe(0);
      await waitsWith(last, "scaling to 2 removes m3");
      await cluster.voters([first, second]);
      expect((await fetch(`${last.clientUrl}/livez`)).status).toBe(200);
      expect(await get(last, "key")).toContain("this member is not serving");
      expect(await keelson("scale", "3", `--endpoints=${first.clientUrl}`)).toBe(0);
    });
    expect(last.server!.pid).toBe(pid);
    expect((await last.stop())?.code).toBe(0);
  });
});
