/** What the tests of moves share. */
import { GrpcClient, type Login } from "../../../src/client/grpc-client";
import { allKeys } from "../../../src/migration/cluster-reader";
import { type Cluster, type ClusterMember, startCluster } from "../../tools/cluster";
import { olderEtcdTools } from "../../tools/etcd";
import { keelsonCommand, scratchDir, type Server, startEtcd } from "../../tools/server";
import { until } from "../../tools/until";

export const bytes = (text: string) => Buffer.from(text);

/** Ends the servers, clients and commands of a test. */
export class Stage extends AsyncDisposableStack {
  async own<Killable extends Pick<Server, "kill"> | { kill(): Promise<void> }>(
    starting: Promise<Killable>,
  ): Promise<Killable> {
    return this.adopt(await starting, async (started) => void (await started.kill()));
  }

  client(endpoints: string, login?: Login): GrpcClient {
    return this.adopt(new GrpcClient({ endpoints: endpoints.split(","), login }), (client) => client.close());
  }

  /** Starts `keelson migrate`. */
  migrate(...words: string[]) {
    return this.start([...keelsonCommand(), "migrate", "-w", "json", ...words]);
  }

  start(command: string[], cwd = process.cwd()) {
    const child = this.adopt(Bun.spawn(command, { cwd, stdin: "pipe", stderr: "pipe" }), (started) =>
      started.kill("SIGKILL"),
    );
    let said = "";
    let hasSaidAll = false;
    const done = (async () => {
      for await (const piece of child.stderr) said += Buffer.from(piece).toString();
      hasSaidAll = true;
      return { out: await child.stdout.text(), code: await child.exited };
    })();
    const ended = async (wanted: number) => {
      const { code, out } = await done;
      if (code !== wanted) throw new Error(`${command.join(" ")} ended with ${code}: ${out}${said}`);
      return out;
    };
    return {
      child,
      async says(text: string) {
        await until(text, () => said.includes(text) || hasSaidAll, 60_000);
        if (!said.includes(text)) throw new Error(`it ended without "${text}": ${said}`);
      },
      said: () => said,
      output: (code = 0) => ended(code),
      result: async (): Promise<unknown> => JSON.parse(await ended(0)),
      /** The last line of a run that fails. */
      refusal: (code = 1) => ended(code).then(() => said.trimEnd().split("\n").at(-1)),
    };
  }
}

export const atOnce = ["--cut-over"];
/** Leaves the source writable. */
export const withoutFreeze = "--freeze-source=false";

/** The flag that a refusal asks for. */
export const discarding = (refusal = ""): string[] => /--discard \w+/.exec(refusal)![0].split(" ");

export const quickEtcd: typeof startEtcd = (options = {}) =>
  startEtcd({
    ...options,
    flags: ["--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4", ...(options.flags ?? [])],
  });

export function etcdStarter(release: keyof typeof olderEtcdTools): typeof startEtcd {
  const executable = olderEtcdTools[release].ensure();
  return (options) => quickEtcd({ ...options, executable });
}

/** A source and a target, with their clients and the command between them. */
export async function pairOf(stage: Stage, source: Promise<Server>, target: Promise<Server>) {
  const [from, to] = await Promise.all([stage.own(source), stage.own(target)]);
  const command = [...keelsonCommand(), "migrate", "-w", "json", "--from", from.url, "--to", to.url];
  const migrate = (...words: string[]) => stage.start([...command, ...words], scratchDir("migration"));
  const interrupt = async (...words: string[]) => {
    const run = migrate(...words);
    await run.says("following");
    run.child.kill("SIGKILL");
    await run.child.exited;
  };
  return { from, to, source: stage.client(from.url), target: stage.client(to.url), migrate, interrupt };
}

export async function enableAuth(client: GrpcClient, password: string): Promise<void> {
  await client.call("userAdd", { name: "root", password });
  await client.call("userGrantRole", { user: "root", role: "root" });
  await client.call("authEnable", {});
}

/** Three members that are not started. */
export async function plannedCluster(stage: Stage): Promise<Cluster> {
  const cluster = await stage.own(startCluster({ size: 0 }));
  cluster.founders = [await cluster.newMember(), await cluster.newMember(), await cluster.newMember()];
  return cluster;
}

/** The flags of a restore for this member. */
export function placeFlags({ dataDir, name, peerUrl, cluster }: ClusterMember): string[] {
  const members = cluster.founders.map((member) => `${member.name}=${member.peerUrl}`).join();
  return [
    "--data-dir",
    dataDir,
    "--name",
    name,
    "--initial-advertise-peer-urls",
    peerUrl,
    "--initial-cluster",
    members,
  ];
}

export function put(client: GrpcClient, key: string, value = "v", lease = 0n) {
  return client.call("put", { key: bytes(key), value: bytes(value), lease });
}

export async function valuesOf(client: GrpcClient): Promise<Record<string, string>> {
  const { kvs } = await client.call("range", allKeys);
  return Object.fromEntries(
    kvs.map(({ key, value }) => [Buffer.from(key).toString("latin1"), Buffer.from(value).toString()]),
  );
}

export async function hashOf(client: GrpcClient) {
  // Catches up first, also where reads are refused.
  await client.call("alarm", {});
  const { hash, compactRevision, header } = await client.call("hashKV", {});
  return { hash, compactRevision, revision: header!.revision };
}

/** Four clients that put and delete until the store refuses. `acknowledged` is what must exist of their keys. */
export function startWriters(client: GrpcClient, prefix: string) {
  const acknowledged: Record<string, string> = {};
  let writes = 0;
  const write = async (writer: number): Promise<never> => {
    for (let round = 0; ; round++, writes++) {
      const key = `${prefix}${writer}/${round}`;
      await put(client, key, `value ${round}`);
      acknowledged[key] = `value ${round}`;
      if (round % 3 === 0) {
        await client.call("deleteRange", { key: bytes(key) });
        delete acknowledged[key];
      }
      await Bun.sleep(10);
    }
  };
  return {
    acknowledged,
    refusals: Promise.all([0, 1, 2, 3].map((writer) => write(writer).catch(String))),
    more(count: number) {
      const goal = writes + count;
      return until("more writes", () => writes >= goal);
    },
  };
}
