/** Three members with mutual TLS, for clients and between them. */
import type { Target } from "../../../src/client/fast-socket";
import { readClientTls } from "../../../src/client/tls";
import { TestCa } from "../../../src/transport/tls/test-support";
import { slowSyncs } from "../../faults/disks";
import { freePorts, type Server } from "../../tools/server";
import { type Bench, serversOf } from "../scenario";

export interface Members {
  /** Their plain ports serve only health checks. */
  readonly servers: readonly Server[];
  readonly targets: readonly Target[];
}

const secure = (url: string): string => url.replace("http:", "https:");

export async function startMembers(bench: Bench, syncDelayMs = 0): Promise<Members> {
  const ca = new TestCa(bench.scratch);
  const { certFile, keyFile } = ca.issue("member");
  const tlsFlags = ["--", "--peer-"].flatMap((prefix) => [
    `${prefix}cert-file=${certFile}`,
    `${prefix}key-file=${keyFile}`,
    `${prefix}trusted-ca-file=${ca.caFile}`,
    `${prefix}client-cert-auth`,
  ]);
  const ports = await freePorts(3);
  const cluster = await bench.startCluster(tlsFlags, ports.length, {
    advertisePeerUrl: (_, url) => secure(url),
    firstStart: ({ position, clientUrl, listenPeerUrl }) => ({
      flags: [
        `--listen-client-urls=${clientUrl},https://127.0.0.1:${ports[position]}`,
        `--listen-peer-urls=${secure(listenPeerUrl)}`,
      ],
      // With -D the server keeps the process id, so that its CPU time and memory are measured, not strace's.
      wrapper: syncDelayMs === 0 ? [] : [...slowSyncs(syncDelayMs, "/dev/null"), "-D"],
    }),
  });
  const tls = readClientTls({ caFile: ca.caFile, ...ca.issue("api-server") });
  return {
    servers: serversOf(cluster),
    targets: ports.map((port) => ({ host: "127.0.0.1", port, secure: true, tls })),
  };
}
