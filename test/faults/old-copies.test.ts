/**
 * A member starts from an old copy of its disk (R18). The tests run side by side, because each mostly waits for the
 * members to record their receipts.
 */
import { describe, expect, test } from "bun:test";
import { cpSync, renameSync, rmSync } from "node:fs";
import { receiptsIntervalMs } from "../../src/member/membership/receipts";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { ClusterMember, listed } from "../tools/cluster";
import { isFullLevel } from "../tools/level";
import { ManagedCluster, readiness, waitsWith } from "../tools/managed-cluster";
import { freePorts, keelsonCommand } from "../tools/server";
import { until, untilAnswered } from "../tools/until";
import { Network } from "./network";

type Mode = "static" | "managed";
type Three = [ClusterMember, ClusterMember, ClusterMember];
const modes: Mode[] = ["static", "managed"];
/** A repair or a forced recovery has waits of its own. */
const patienceMs = 90_000;

/** Each peer URL is a forwarder, so that it can move to another machine, as a DNS name or a floating address does. */
class Site implements AsyncDisposable {
  readonly network = new Network();
  readonly cluster: ManagedCluster;
  /** The port to which each peer URL leads. */
  readonly targets: number[] = [];
  readonly #peerUrls: string[] = [];

  private constructor(
    private readonly mode: Mode,
    size: number,
  ) {
    this.cluster = new ManagedCluster({
      size,
      kind: "keelson",
      flags: ["--wait-cluster-ready-timeout=1s"],
      advertisePeerUrl: () => this.#peerUrls.at(-1)!,
      name: (position) => `m${position < size ? position + 1 : 2}`,
    });
  }

  static async create(mode: Mode, size = 3): Promise<Site> {
    const site = new Site(mode, size);
    for (let at = 0; at < size; at++) {
      const port = await site.network.forward(`m${at + 1}`, () => site.targets[at]!, "peers");
      site.#peerUrls.push(`http://127.0.0.1:${port}`);
      site.targets.push((await site.cluster.newMember()).peerPort);
    }
    site.cluster.founders = [...site.cluster.members];
    return site;
  }

  static async start(mode: Mode, size = 3): Promise<Site> {
    const site = await Site.create(mode, size);
    await site.start(...site.members);
    await write(site.members, "old");
    return site;
  }

  get members(): Three {
    return this.cluster.founders as Three;
  }

  async launch(members: readonly ClusterMember[], flags: readonly string[] = []): Promise<void> {
    for (const member of members) {
      const managed = [
        `--name=${member.name}`,
        `--initial-advertise-peer-urls=${member.peerUrl}`,
        `--peers=${this.members.map(({ peerUrl }) => peerUrl).join()}`,
        `--cluster-secret-file=${this.cluster.secretFile}`,
      ];
      await member.launch({ ...(this.mode === "managed" && { begin: managed }), flags });
    }
  }

  async start(...members: ClusterMember[]): Promise<void> {
    await this.launch(members);
    for (const member of members) await untilReady(member);
  }

  /** Restarts the member for a {@link copyOf} its data. */
  async copy(member: ClusterMember): Promise<() => void> {
    await member.stop();
    const restore = copyOf(member);
    await this.start(member);
    return restore;
  }

  /** Moves m2 with its data and its peer URL to another machine, and returns that. */
  async move(): Promise<ClusterMember> {
    const old = this.members[1];
    this.#peerUrls.push(old.peerUrl);
    const { position, name, clientPort, peerPort, dataDir, peerUrl } = await this.cluster.newMember();
    const moved = new ClusterMember(
      this.cluster,
      position,
      name,
      clientPort,
      peerPort,
      `${dataDir}-new`,
      peerUrl,
    );
    this.cluster.members[position] = moved;
    await old.stop();
    cpSync(old.dataDir, moved.dataDir, { recursive: true });
    this.targets[1] = peerPort;
    await this.start(moved);
    return moved;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster.kill();
    this.network.close();
  }
}

/** Takes a volume snapshot of a stopped member. Returns a function that puts it back. */
function copyOf({ dataDir }: ClusterMember): () => void {
  cpSync(dataDir, `${dataDir}-copy`, { recursive: true });
  return () => {
    rmSync(dataDir, { recursive: true });
    renameSync(`${dataDir}-copy`, dataDir);
  };
}

function untilReady(member: ClusterMember): Promise<void> {
  return until(`${member.name} is ready`, async () => (await readiness(member)) === "ok", patienceMs);
}

/** A linearizable read, which is repeated until the member answers it. */
async function read({ name, clientUrl }: ClusterMember): Promise<string> {
  let value = "";
  const isAnswered = async () => {
    const response = await fetch(`${clientUrl}/api/v1/kv/key`);
    value = await response.text();
    return response.ok;
  };
  await untilAnswered(`${name} answers a read`, isAnswered, patienceMs);
  return value;
}

/** Resolves once all of `members` have the value. */
async function write(members: readonly ClusterMember[], value: string): Promise<void> {
  const url = `${members[0]!.clientUrl}/api/v1/kv/key`;
  await untilAnswered("a write succeeds", async () => (await fetch(url, { method: "PUT", body: value })).ok);
  for (const member of members) expect(await read(member)).toBe(value);
}

/** Waits until all members have receipts for a new write. */
async function recordReceipts(members: readonly ClusterMember[], value = "recorded"): Promise<void> {
  await write(members, value);
  await Bun.sleep(receiptsIntervalMs + 3_000);
  for (const member of members) await read(member);
}

/** The last of `members` misses a write, and then all lose power. */
async function writeAndCutPower(members: readonly ClusterMember[]): Promise<void> {
  await members.at(-1)!.stop();
  await write(members.slice(0, -1), "acknowledged");
  await Promise.all(members.map((member) => member.kill()));
}

async function text({ clientUrl }: ClusterMember, path: string): Promise<string> {
  return (await fetch(clientUrl + path)).text();
}

async function verdictAt(member: ClusterMember): Promise<OverviewJson["verdict"]> {
  return (JSON.parse(await text(member, "/api/v1/overview")) as OverviewJson).verdict;
}

async function adviceAt(member: ClusterMember): Promise<string> {
  const { sentence, reasons } = await verdictAt(member);
  return [sentence, ...reasons].join(" ");
}

/**
 * Retries until the output matches, because a member that misses one status poll counts as unreachable, which changes
 * the advice until the next poll.
 */
async function untilShown(pattern: RegExp, show: () => Promise<string>): Promise<RegExpExecArray> {
  let shown = "";
  const matches = async () => pattern.test((shown = await show()));
  await until(`${pattern} is shown`, matches).catch((error: unknown) => {
    throw new Error(`${String(error)}, but: ${shown}`);
  });
  return pattern.exec(shown)!;
}

async function keelson({ clientUrl }: ClusterMember, command: string): Promise<string> {
  const child = Bun.spawn([...keelsonCommand(), command, `--endpoints=${clientUrl}`], { stderr: "ignore" });
  return (await child.stdout.text()).replaceAll(/\s+/g, " ");
}

/** Resolves once an election has ended, either with a leader or with an outdated member. */
function untilElectionEnds(member: ClusterMember): Promise<void> {
  const hasEnded = async () => /outdated|can lose|will stop writes/i.test((await verdictAt(member)).sentence);
  return untilAnswered(`an election ends on ${member.name}`, hasEnded, patienceMs);
}

async function idOf(member: ClusterMember, asked: ClusterMember): Promise<string | undefined> {
  return (await listed(asked)).find(({ name }) => name === member.name)?.id;
}

/** After a power cut, starts all members but m1. Those in `restored` use old copies, and the last one has missed a write. */
async function restoreBesideMissing(site: Site, restored: readonly ClusterMember[]): Promise<void> {
  const restores = [];
  for (const member of restored) restores.push(await site.copy(member));
  await recordReceipts(site.members);
  await writeAndCutPower(site.members);
  for (const restore of restores) restore();
  await site.launch(site.members.slice(1));
  await untilElectionEnds(site.members.at(-1)!);
}

/** Forces the recovery that the status advises, and brings the cluster back to its full size. */
async function forceAsAdvised(site: Site, mode: Mode): Promise<void> {
  const [lost, ...running] = site.members;
  // Two of the four running members have current data. The advice names the most up-to-date one only if both respond.
  const advice = new RegExp(
    `That leaves ${running.length / 2} of .*(?:restart (m\\d) with --force-new-cluster\\.|--force-new-cluster-on=(m\\d))`,
  );
  const [, first, second] = await untilShown(advice, () => adviceAt(running[0]));
  const forced = running.find(({ name }) => name === (first ?? second))!;
  const others = site.members.filter((member) => member !== forced);
  const value = running.length === 2 ? "recorded" : "acknowledged";
  rmSync(lost.dataDir, { recursive: true });
  if (mode === "managed") {
    await Promise.all(running.map((member) => member.stop()));
    await site.launch(site.members, [`--force-new-cluster-on=${forced.name}`]);
  } else {
    await forced.stop();
    await forced.start({ flags: ["--force-new-cluster"] }, patienceMs);
    for (const member of others) {
      await site.cluster.wipe(member);
      const begin = [`--name=${member.name}`, `--initial-advertise-peer-urls=${member.peerUrl}`];
      await member.start({ begin: [...begin, `--join=${forced.clientUrl}`] }, patienceMs);
    }
  }
  const isComplete = async () =>
    (await listed(forced)).filter(({ learner }) => !learner).length === site.members.length;
  await untilReady(forced);
  await untilAnswered("the cluster has its full size", isComplete, patienceMs);
  for (const member of site.members) expect(await read(member)).toBe(value);
}

describe.concurrent("old copies", () => {
  test.each(modes)("a restored volume loses no write, and its member is replaced (%s)", async (mode) => {
    await using site = await Site.start(mode);
    const [newest, restored, behind] = site.members;
    const id = await idOf(restored, newest);
    await restoreBesideMissing(site, [restored]);
    await site.launch([newest]);
    expect(await read(behind)).toBe("acknowledged");
    if (mode === "static") {
      expect(await restored.server!.exit()).toMatchObject({ code: 1 });
      expect(restored.server!.log()).toMatch(
        /was restored from an old copy; .* remove member .* keep a copy/,
      );
    } else {
      await until("it has a new id", async () => (await idOf(restored, newest)) !== id, patienceMs);
      await site.cluster.voters();
      expect(await read(restored)).toBe("acknowledged");
    }
  });

  test.each(modes)("an old machine under an unchanged peer URL loses no write (%s)", async (mode) => {
    await using site = await Site.start(mode);
    const [first, old, behind] = site.members;
    const id = await idOf(old, first);
    const moved = await site.move();
    const restore = copyOf(old);
    await recordReceipts([first, moved, behind]);
    await writeAndCutPower([first, moved, behind]);
    // The old machine reaches the others, but they cannot call it at the member's URL.
    await site.launch([old, behind]);
    await untilElectionEnds(behind);
    await site.launch([first, moved]);
    for (const member of [behind, first, moved]) expect(await read(member)).toBe("acknowledged");
    const expectStaysOut = async (reason: string): Promise<void> => {
      if (mode === "static") expect(await old.server!.exit()).toMatchObject({ code: 1 });
      else await waitsWith(old, reason);
    };
    await expectStaysOut(` at ${old.peerUrl}`);

    // Now it starts beside the running member, but does not find it: new connections to the URL fail.
    await old.kill();
    restore();
    site.targets[1] = (await freePorts(1))[0]!;
    await site.launch([old]);
    await expectStaysOut(
      `m2 is registered at ${old.peerUrl}, where the other members do not reach this process`,
    );
    await write([moved, first, behind], "later");
    expect(await idOf(old, first)).toBe(id);
  });

  test.each(modes)("the status names the outdated member, and a recovery that works (%s)", async (mode) => {
    await using site = await Site.start(mode);
    const [, restored, behind] = site.members;
    await restoreBesideMissing(site, [restored]);
    const force =
      mode === "static" ? "m3 with --force-new-cluster" : "all members with --force-new-cluster-on=m3";
    const advice = new RegExp(
      `m2 is outdated: its data is an old copy.* Start m1,.* on another machine.* restart ${force}\\..* Do not force a recovery on m2`,
    );
    for (const member of [restored, behind]) {
      const isLogged = () => /m2 is outdated.* Start m1\. .*--force-new-cluster/.test(member.server!.log());
      await until(`${member.name} logs the advice`, isLogged);
      await untilShown(advice, () => adviceAt(member));
      await untilShown(/m2 is outdated[^]*Start m1[^]*Choose m3/, () => text(member, "/ui/"));
    }
    await untilShown(advice, () => keelson(restored, "status"));
    await untilShown(advice, () => keelson(behind, "doctor"));
    await forceAsAdvised(site, mode);
  });

  if (isFullLevel) {
    test.each(modes)("two outdated members of five do not prevent a forced recovery (%s)", async (mode) => {
      await using site = await Site.start(mode, 5);
      await restoreBesideMissing(site, site.members.slice(1, 3));
      for (const member of site.members.slice(1)) {
        const namesBoth = async () => (await verdictAt(member)).sentence.includes("m2 and m3 are outdated");
        await untilAnswered(`${member.name} names both`, namesBoth);
      }
      await forceAsAdvised(site, mode);
    });
  }

  test.each(modes)("intact members recover from a power cut, also beside a dead one (%s)", async (mode) => {
    await using site = await Site.start(mode);
    const [, second, behind] = site.members;
    await recordReceipts(site.members);
    await writeAndCutPower(site.members);
    await site.start(second, behind);
    await second.kill();
    await site.start(second);
    expect(await read(behind)).toBe("acknowledged");
    await site.cluster.kill();
    await site.start(...site.members);
    await write(site.members, "later");
  });

  test("intact managed members that all get new addresses continue", async () => {
    await using site = await Site.start("managed");
    await recordReceipts(site.members);
    await writeAndCutPower(site.members);
    await using renumbered = await Site.create("managed");
    for (const [at, { dataDir }] of site.members.entries())
      cpSync(dataDir, renumbered.members[at]!.dataDir, { recursive: true });
    await renumbered.launch(renumbered.members);
    for (const member of renumbered.members) expect(await read(member)).toBe("acknowledged");
  });

  test("managed members whose volumes were all restored continue with the newest data", async () => {
    await using site = await Site.start("managed");
    const restores = [];
    for (const member of site.members) {
      restores.push(await site.copy(member));
      if (restores.length < 3) await recordReceipts(site.members, `after ${member.name}`);
    }
    await write(site.members, "in no snapshot");
    await site.cluster.kill();
    for (const restore of restores) restore();
    await site.launch(site.members);
    for (const member of site.members) expect(await read(member)).toBe("after m2");
    await site.cluster.voters();
  });
});
