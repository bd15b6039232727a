import { expect } from "bun:test";
import { chownSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import { Container } from "./container";
import { keelsonImage } from "./image";
import { isolatedTest } from "./isolation";
import { startNetwork } from "./network";

isolatedTest(
  import.meta.path,
  "containers find each other by name, and keep volumes across restarts",
  async () => {
    const addresses: Record<string, string> = {};
    const network = await startNetwork({ addresses, services: {} });
    const image = keelsonImage();
    const [volume, logs] = [scratchDir("volume"), scratchDir("logs")];
    chownSync(volume, image.uid, image.uid);
    const host = await network.addHost({ hostname: "server" });
    addresses["server.test"] = host.address;
    const server = new Container({
      host,
      image,
      command: [
        ...image.entrypoint,
        "--listen-client-urls=http://0.0.0.0:2379",
        "--advertise-client-urls=http://server.test:2379",
      ],
      mounts: [{ source: volume, target: "/var/lib/keelson" }],
      readOnlyRoot: true,
      restart: "always",
      logFile: join(logs, "server"),
    });
    const healthy = () => until("healthy", async () => (await server.exec(image.healthCheck)).code === 0);
    await healthy();

    const client = new Container({
      host: await network.addHost({ hostname: "client", searchDomains: ["test"] }),
      image,
      command: ["keelson", "ctl", "put", "greeting", "hello"],
      env: { ETCDCTL_ENDPOINTS: "server:2379" },
      logFile: join(logs, "client"),
    });
    expect([await client.finished, client.logs()]).toEqual([0, "OK\n"]);

    server.kill("SIGKILL");
    await until("exited", () => server.exitCodes.length === 1);
    await healthy();
    expect((await server.exec(["keelson", "ctl", "get", "greeting"])).stdout).toBe("greeting\nhello\n");
    const outsideVolume = await server.exec(["keelson", "ctl", "snapshot", "save", "/tmp/snapshot"]);
    expect(outsideVolume.stderr).toMatch(/read-only/i);
    expect(readdirSync(volume)).toEqual(["data"]);
    expect(statSync(join(volume, "data")).uid).toBe(image.uid);

    await server.stop();
    expect(server.exitCodes).toEqual([137, 0]);
    network.stop();
  },
);
