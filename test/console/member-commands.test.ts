/** Runs every kind of command that the member pages print, including after a member removal and a forced recovery. */
import { expect, test } from "bun:test";
import { type ClusterMember, listed, startCluster } from "../tools/cluster";
import { startManagedCluster } from "../tools/managed-cluster";
import { freePorts, type Server } from "../tools/server";
import { until } from "../tools/until";
import { acceptable, pathOf, showing, startCommands } from "./member-pages";
import { Shell } from "./shell";
import { steadyLeaderFlag } from "./steady-cluster";
import { type Visited, Visitor } from "./visitor";

const keepsMembers = /^keelson (managed )?status| put greeting |^curl \S+$/;

/** Normalizes a command by removing its names, addresses and numbers. */
function kindOf(command: string): string {
  return command
    .replace(/--(initial-cluster|peers|data-dir) \S+/g, "--$1")
    .replace(/http:\/\/[\w.]+:\d+(,\S+)?/g, "URL")
    .replace(/\b([\da-f]{16}|[mn]?\d+)\b/g, "N");
}

/** Browses the console of one member, and tracks which commands were printed and which were run. */
class Operator extends Shell {
  readonly visitor: Visitor;
  readonly #printed = new Set<string>();
  readonly #ran = new Set<string>();

  constructor(readonly at: ClusterMember) {
    super();
    this.visitor = new Visitor(at.clientUrl);
  }

  async open(path: string, text: string | RegExp = ""): Promise<Visited> {
    const page = await showing(this.visitor, path, text);
    for (const command of page.commands) this.#printed.add(kindOf(command));
    return page;
  }

  async #succeeds(command: string): Promise<void> {
    const { code, out } = await this.run(command);
    // A status command reports the cluster's health in its exit code, so a nonzero code alone is not a failure.
    const isVerdict = /^keelson (managed )?status/.test(command) && !/^(keelson.*|error):/im.test(out);
    if (code !== 0 && !isVerdict) throw new Error(`${command}: exit code ${code}: ${out}`);
    this.#ran.add(kindOf(command));
  }

  /** Runs the CLI equivalent of a preview. */
  async change(tool: string, path: string, text: string | RegExp = acceptable): Promise<void> {
    const { commands } = await this.open(path, text);
    await this.#succeeds(commands.find((one) => one.startsWith(tool) && !one.startsWith("keelson --"))!);
  }

  /** Runs the first command on the page that starts a member, with placeholders filled in as the page instructs. */
  async startFrom(path: string): Promise<Server> {
    const [command] = startCommands(await this.open(path, /keelson --/));
    const [client, peer] = await freePorts(2);
    this.#ran.add(kindOf(command!));
    return this.start(
      command!
        .replaceAll("ADDRESS_OF_THIS_MEMBER", "127.0.0.1")
        .replaceAll("ADDRESS:2379", `127.0.0.1:${client}`)
        .replaceAll("ADDRESS:2380", `127.0.0.1:${peer}`),
    );
  }

  /** Follows all links between the member pages, and runs the commands that do not change any member. */
  async browse(): Promise<void> {
    const queue = new Set(["/ui/", "/ui/members"]);
    for (const path of queue) {
      const { links, commands } = await this.open(path);
      for (const link of links) if (link.startsWith("/ui/members/")) queue.add(link.split("#")[0]!);
      for (const command of commands) if (keepsMembers.test(command)) await this.#succeeds(command);
    }
  }

  hasVoters(...names: string[]): Promise<void> {
    return until(
      `the voters are ${names.join()}`,
      async () => {
        await Bun.sleep(100);
        return Bun.deepEquals(
          (await listed(this.at)).map(({ name, learner }) => (learner ? "" : name)).sort(),
          names,
        );
      },
      120_000,
    );
  }

  get notRun(): string[] {
    return [...this.#printed.difference(this.#ran)];
  }
}

test("without managed mode", async () => {
  const cluster = await startCluster({ size: 1, kind: "keelson", flags: [steadyLeaderFlag] });
  const first = cluster.members[0]!;
  await using operator = new Operator(first);
  try {
    const founder = await pathOf(first, "m1");
    for (const [tool, kind, name] of [
      ["keelson", "learner", "n2"],
      ["curl", "learner", "n3"],
      ["keelson", "voter", "n4"],
      ["curl", "voter", "n5"],
    ] as const) {
      const { peerUrl: url, clientUrl: client } = await cluster.newMember();
      await operator.change(tool, `/ui/members/add?${new URLSearchParams({ url, client, kind })}`);
      const { links } = await operator.open("/ui/members", "Not started");
      const added = links.find((link) => /^\/ui\/members\/\w{16}$/.test(link) && link !== founder)!;
      const server = await operator.startFrom(`${added}?${new URLSearchParams({ name, client })}`);
      if (kind === "learner") {
        await operator.open("/ui/members", `Promote ${name}`);
        await operator.browse();
        await operator.change(tool, `${added}/promote`);
      }
      await operator.hasVoters("m1", name);
      await operator.open(added, "In sync");
      await operator.change(tool, `${added}/lead`, `from m1 to ${name}`);
      await operator.change(tool, `${founder}/lead`, `from ${name} to m1`);
      await operator.change(tool, `${added}/remove`);
      await server.exit();
    }

    // The data directories of the removed members still exist.
    await operator.hasVoters("m1");
    const sixth = await operator.startFrom("/ui/members");
    await operator.hasVoters("m1", "n6");
    const seventh = await operator.startFrom("/ui/");
    await operator.hasVoters("m1", "n6", "n7");
    await operator.browse();

    await seventh.kill();
    const replace = `${await pathOf(first, "n7")}/replace`;
    const form = (await operator.open(replace, /^(?!.*(would reject|still reachable)).*Type n7/)).form(
      replace,
    );
    const successor = await operator.startFrom((await operator.visitor.submit(form, { confirm: "n7" })).url);
    await operator.hasVoters("m1", "n6", "n7");

    await Promise.all([sixth.kill(), successor.kill()]);
    await operator.open("/ui/", "Restart only m1, with --force-new-cluster");
    await first.stop();
    await first.start({ flags: ["--force-new-cluster"] });
    await operator.browse();
    await operator.startFrom("/ui/members");
    await operator.hasVoters("m1", "n9");
    // Overview suggests the demo on a single-member cluster. `test/terminal/demo.test.ts` runs that command.
    expect(operator.notRun).toEqual(["keelson demo"]);
  } finally {
    await cluster.kill();
  }
});

test("in managed mode", async () => {
  const cluster = await startManagedCluster({ size: 1, flags: [steadyLeaderFlag] });
  const first = cluster.members[0]!;
  await using operator = new Operator(first);
  try {
    await operator.open("/ui/members/add", "New machine");
    for (const [tool, canceled, scaled, replacing, added] of [
      ["keelson", "m2", "m3", "m4", "m5"],
      ["curl", "m6", "m7", "m8", "m9"],
    ] as const) {
      await operator.change(tool, "/ui/members/pause", "No member is repaired");
      await operator.change(tool, "/ui/members/resume", "continue immediately");
      await operator.change(tool, `/ui/members/add?name=${canceled}`);
      await operator.browse();
      await operator.change(tool, `/ui/members/cancel?name=${canceled}`, "will not join");

      await operator.change(tool, "/ui/members/scale?size=2");
      const old = await operator.startFrom("/ui/members");
      await operator.hasVoters("m1", scaled);
      await operator.change(tool, `${await pathOf(first, scaled)}/replace?name=${replacing}`);
      const successor = await operator.startFrom(`/ui/members/progress?add=${replacing}&remove=${scaled}`);
      await operator.hasVoters("m1", replacing);
      await old.kill();
      await operator.change(tool, `/ui/members/add?name=${added}`);
      const third = await operator.startFrom(`/ui/members/progress?add=${added}`);
      await operator.hasVoters("m1", replacing, added);
      await operator.browse();
      await operator.change(tool, `${await pathOf(first, added)}/lead`, `from m1 to ${added}`);
      for (const name of [replacing, added])
        await operator.change(tool, `${await pathOf(first, name)}/remove`);
      await operator.hasVoters("m1");
      await Promise.all([successor.kill(), third.kill()]);
    }

    await operator.change("keelson", "/ui/members/scale?size=2");
    const lost = await operator.startFrom("/ui/members");
    await operator.hasVoters("m1", "m10");
    await lost.kill();
    await operator.open("/ui/", "--force-new-cluster-on=m1");
    await first.stop();
    await cluster.launch(first, { flags: ["--force-new-cluster-on=m1"] });
    await cluster.voters();
    await operator.open("/ui/", "Forced recovery: a new cluster started");
    await operator.browse();
    await operator.startFrom("/ui/members");
    await operator.open("/ui/members", "Current size 2 voting members");
    expect(operator.notRun).toEqual([]);
  } finally {
    await cluster.kill();
  }
});
