/** A real etcd accepts what `keelson certs` makes, between members as well as from etcdctl and our own commands. */
import { afterAll, expect, test } from "bun:test";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { ensureEtcd } from "../tools/etcd";
import { runToEnd } from "../tools/install";
import { freePorts, keelsonCommand, scratchDir, startKeelson } from "../tools/server";

const members: ReturnType<typeof spawn>[] = [];
afterAll(() => members.forEach((member) => member.kill("SIGKILL")));

test("two etcd members with mutual TLS serve etcdctl, keelson health and keelson bench", async () => {
  const { etcd, etcdctl } = await ensureEtcd();
  const folder = scratchDir("certs");
  const [client1, peer1, client2, peer2] = await freePorts(4);
  const cluster = `m1=https://127.0.0.1:${peer1},m2=https://127.0.0.1:${peer2}`;
  runToEnd([...keelsonCommand(), "certs", cluster], { cwd: folder });
  for (const [name, client, peer] of [
    ["m1", client1, peer1],
    ["m2", client2, peer2],
  ]) {
    const file = (path: string): string => join(folder, "certs", String(name), path);
    const flags = {
      name,
      "data-dir": `${name}.etcd`,
      "initial-cluster": cluster,
      "listen-client-urls": `https://127.0.0.1:${client}`,
      "advertise-client-urls": `https://127.0.0.1:${client}`,
      "listen-peer-urls": `https://127.0.0.1:${peer}`,
      "initial-advertise-peer-urls": `https://127.0.0.1:${peer}`,
      "cert-file": file("server.crt"),
      "key-file": file("server.key"),
      "trusted-ca-file": file("ca.crt"),
      "client-cert-auth": true,
      "peer-cert-file": file("peer.crt"),
      "peer-key-file": file("peer.key"),
      // Both work: `peer.crt` also has a chain to `ca.crt`.
      "peer-trusted-ca-file": file(name === "m1" ? "peer-ca.crt" : "ca.crt"),
      "peer-client-cert-auth": true,
    };
    const words = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    members.push(spawn(etcd, words, { cwd: folder, stdio: "ignore" }));
  }
  const ask = (...words: string[]): string =>
    runToEnd(
      [etcdctl, "--endpoints", `https://127.0.0.1:${client1},https://127.0.0.1:${client2}`, ...words],
      {
        cwd: join(folder, "certs"),
        env: { ETCDCTL_API: "3", ETCDCTL_CACERT: "ca.crt" },
      },
    );
  const own = ["--cert", "client.crt", "--key", "client.key"];
  for (let left = 100; ; left--) {
    try {
      // Both are only healthy once they have a leader, for which they have to reach each other.
      ask(...own, "endpoint", "health");
      break;
    } catch (error) {
      if (left === 0) throw error;
      await Bun.sleep(200);
    }
  }
  expect(ask(...own, "put", "greeting", "hello")).toBe("OK\n");
  const endpoint = ["--endpoints", `127.0.0.1:${client1}`, "--cacert", "ca.crt", ...own];
  for (const words of [["health"], ["bench", "put", "--total=20", "--clients=2", "--no-probe"]])
    runToEnd([...keelsonCommand(), ...words, ...endpoint], { cwd: join(folder, "certs") });
  expect(() => ask("--command-timeout=2s", "--dial-timeout=1s", "get", "greeting")).toThrow();
});

test.skipIf(process.env["KEELSON_TEST_SUBJECT"] === "etcd")(
  "a member without its own certificates joins with --cacert, --cert and --key, or etcdctl's variables",
  async () => {
    const folder = scratchDir("certs");
    const file = (path: string): string => join(folder, "certs", path);
    runToEnd([...keelsonCommand(), "certs", "m1=127.0.0.1"], { cwd: folder });
    const [port = 0, secure] = await freePorts(2);
    const own = [
      "--cert-file",
      file("m1/server.crt"),
      "--key-file",
      file("m1/server.key"),
      "--trusted-ca-file",
      file("ca.crt"),
    ];
    const first = await startKeelson({
      port,
      flags: [`--listen-client-urls=http://127.0.0.1:${port},https://127.0.0.1:${secure}`, ...own],
    });
    const through = ["--join", `https://127.0.0.1:${secure}`];
    const flags = ["--cacert", file("ca.crt"), "--cert", file("client.crt"), "--key", file("client.key")];
    const second = await startKeelson({ flags: ["--name", "m2", ...through, ...flags] });
    const env = {
      ETCDCTL_CACERT: file("ca.crt"),
      ETCDCTL_CERT: file("client.crt"),
      ETCDCTL_KEY: file("client.key"),
    };
    const third = await startKeelson({ flags: ["--name", "m3", ...through], env });
    expect(third.log()).toContain("was added to the cluster as a learner");
    await Promise.all([first, second, third].map((member) => member.kill()));
  },
);
