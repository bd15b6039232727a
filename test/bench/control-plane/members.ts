/** Members with mutual TLS, for clients and between them. */
import type { Target } from "../../../src/client/fast-socket";
import { readClientTls } from "../../../src/client/tls";
import { Cluster } from "../../../src/proto/gen/etcd/rpc_pb";
import { TestCa } from "../../../src/transport/tls/test-support";
import { slowSyncs } from "../../faults/disks";
import type { ClusterMember } from "../../tools/cluster";
import { freePorts, type Server } from "../../tools/server";
import { call } from "../large/calls";
import { type Bench, serversOf } from "../scenario";

export interface Members {
  /** Their plain ports serve only health checks. */
  readonly servers: readonly Server[];
  readonly targets: readonly Target[];
  /** Stops a member with SIGTERM, starts it again, and waits until it is healthy. */
  restart(position: number): Promise<void>;
  /** Adds a learner and starts its process, without waiting until it serves. */
  addLearner(): Promise<Server>;
}

interface MemberOptions {
  readonly size?: number;
  /** Returns a command prefix for the named member. */
  readonly wrapper?: (name: string) => readonly string[];
  readonly syncDelayMs?: number;
  readonly env?: Readonly<Record<string, string>>;
}

const secure = (url: string): string => url.replace("http:", "https:");

export async function startMembers(
  bench: Bench,
  { size = 3, wrapper = () => [], syncDelayMs = 0, env = {} }: MemberOptions = {},
): Promise<Members> {
  const ca = new TestCa(bench.scratch);
  const { certFile, keyFile } = ca.issue("member");
  const tlsFlags = ["--", "--peer-"].flatMap((prefix) => [
    `${prefix}cert-file=${certFile}`,
    `${prefix}key-file=${keyFile}`,
    `${prefix}trusted-ca-file=${ca.caFile}`,
    `${prefix}client-cert-auth`,
  ]);
  const ports = await freePorts(size);
  const startOptions = ({ name, position, clientUrl, listenPeerUrl }: ClusterMember) => ({
    flags: [
      `--listen-client-urls=${clientUrl},https://127.0.0.1:${ports[position]}`,
      `--listen-peer-urls=${secure(listenPeerUrl)}`,
    ],
    env,
    // With -D the server keeps the process id, so that its CPU time and memory are measured, not strace's.
    wrapper: [...wrapper(name), ...(syncDelayMs === 0 ? [] : [...slowSyncs(syncDelayMs, "/dev/null"), "-D"])],
  });
  const cluster = await bench.startCluster(tlsFlags, ports.length, {
    advertisePeerUrl: (_, url) => secure(url),
    firstStart: startOptions,
  });
  const tls = readClientTls({ caFile: ca.caFile, ...ca.issue("api-server") });
  return {
    get servers() {
      return serversOf(cluster);
    },
    targets: ports.map((port) => ({ host: "127.0.0.1", port, secure: true, tls })),
    async restart(position) {
      const member = cluster.members[position]!;
      if ((await member.stop())?.signal === "SIGKILL")
        throw new Error(`${member.name} did not stop after SIGTERM`);
      await member.start(startOptions(member), 60_000);
    },
    async addLearner() {
      const member = await cluster.newMember();
      ports.push(...(await freePorts(1)));
      const request = { peerURLs: [member.peerUrl], isLearner: true };
      await call(cluster.members[0]!.server!, AbortSignal.timeout(10_000), Cluster.method.memberAdd, request);
      return await member.launch({
        ...startOptions(member),
        begin: member.clusterFlags("existing", cluster.members),
      });
    },
  };
}
