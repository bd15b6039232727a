/** For tests: an HTTP/1.1 server whose connections are accepted by a separate listener, as in production. */
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { CapturingLogger } from "../../base/test-support";
import { createMetrics, type Metrics } from "../../metrics/metrics";
import { createGateway, type Gateway, type GatewayOptions } from "../gateway/gateway";
import { bindMethods, type Services } from "../../api/methods";
import { createClientHttpServer, type ClientHttpServerOptions } from "./client-server";
import type { Alarm, HealthSource } from "./monitoring/health-source";

/** A health source whose answers a test can change. */
export class FakeHealth implements HealthSource {
  raised: Alarm[] = [];
  leader = true;
  learner = false;
  read: () => Promise<void> = () => Promise.resolve();

  alarms(): readonly Alarm[] {
    return this.raised;
  }

  hasLeader(): boolean {
    return this.leader;
  }

  isLearner(): boolean {
    return this.learner;
  }

  serializableRead(): Promise<void> {
    return Promise.resolve();
  }

  linearizableRead(): Promise<void> {
    return this.read();
  }

  versions(): { etcdserver: string; etcdcluster: string; storage: string } {
    return { etcdserver: "3.6.14", etcdcluster: "3.6.0", storage: "3.6.0" };
  }
}

export interface RunningHttpServer {
  readonly port: number;
  readonly url: string;
  readonly health: FakeHealth;
  readonly log: CapturingLogger;
  readonly metrics: Metrics;
  readonly gateway: Gateway;
  /**
   * Sends the bytes unchanged, and waits until the server closes the connection or has sent the text `enough`. Resolves
   * with everything received.
   */
  raw(bytes: string | Uint8Array, enough?: string): Promise<string>;
  /** Opens a connection on which the test reads and writes by itself. */
  connect(): Promise<Socket>;
  /** Asks the server to close one connection that has been idle for this long, as the listener does. */
  closeIdle(idleMs: number): boolean;
  close(): Promise<void>;
}

export async function runHttpServer(
  services: Services = {},
  overrides: Partial<ClientHttpServerOptions> = {},
  gatewayOptions: Partial<GatewayOptions> = {},
): Promise<RunningHttpServer> {
  const health = new FakeHealth();
  const log = new CapturingLogger();
  const metrics = createMetrics();
  const gateway = createGateway({
    methods: bindMethods(services),
    log,
    observer: metrics.grpc,
    ...gatewayOptions,
  });
  const http = createClientHttpServer({ health, metrics, log, gateway, ...overrides });
  const sockets = new Set<Socket>();
  const listener = createServer((socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
    socket.on("error", () => {});
    http.emit("connection", socket);
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  const { port } = listener.address() as AddressInfo;
  const open = (): Promise<Socket> =>
    new Promise((resolve, reject) => {
      const socket: Socket = connect(port, "127.0.0.1", () => resolve(socket));
      socket.on("error", reject);
    });
  return {
    port,
    url: `http://127.0.0.1:${port}`,
    health,
    log,
    metrics,
    gateway,
    connect: open,
    closeIdle: (idleMs) => http.closeIdle(idleMs),
    async raw(bytes, enough) {
      const socket = await open();
      return new Promise((resolve) => {
        let text = "";
        socket.on("data", (chunk: Buffer) => {
          text += chunk.toString("latin1");
          if (enough !== undefined && text.includes(enough)) socket.destroy();
        });
        socket.on("error", () => {});
        socket.on("close", () => resolve(text));
        socket.write(bytes);
      });
    },
    async close() {
      await gateway.stop();
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => listener.close(resolve));
    },
  };
}
