/** The addresses on which clients reach a member, as they reach an etcd. */
import { afterAll, expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { Etcdctl } from "../tools/etcdctl";
import { freePorts, scratchDir, type Server, startKeelson } from "../tools/server";

let server: Server | undefined;
afterAll(() => server?.kill());

test("etcdctl connects over IPv4, IPv6 and a Unix socket, also after a member was killed", async () => {
  const [port = 0] = await freePorts(1);
  const directory = scratchDir("addresses");
  const path = join(directory, "client.sock");
  const flags = [
    "--listen-client-urls",
    `http://0.0.0.0:${port},unix://${path}`,
    "--advertise-client-urls",
    `http://127.0.0.1:${port}`,
  ];
  const start = () => startKeelson({ port, flags, dataDir: join(directory, "data") });
  server = await start();
  const etcdctl = await Etcdctl.for(`unix://${path}`);
  expect((await etcdctl.run(["put", "a", "b"])).stdout).toBe("OK\n");
  for (const endpoint of [`127.0.0.1:${port}`, `[::1]:${port}`]) {
    const asked = await (await Etcdctl.for(endpoint)).run(["get", "a", "--print-value-only"]);
    expect(asked.stdout).toBe("b\n");
  }
  await server.kill();
  expect(existsSync(path)).toBe(true);
  server = await start();
  expect((await etcdctl.run(["get", "a", "--print-value-only"])).stdout).toBe("b\n");
});
