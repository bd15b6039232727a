import { expect, test } from "bun:test";
import type { ClusterView } from "../service/status/cluster-status";
import { joinCommand, localPeerUrl, shortName } from "./words";

const bare = { name: "n1", settings: [] };

test("a member with only loopback peer URLs is unreachable from other machines", () => {
  for (const url of ["http://localhost:2380", "http://127.0.0.1:2380", "http://[::1]:2380"]) {
    expect(localPeerUrl({ peerUrls: [url] })).toBe(url);
  }
  for (const url of [
    "http://10.0.0.1:2380",
    "http://[fe80::1%eth0]:2380",
    "http://localhost.example.com:2380",
  ]) {
    expect(localPeerUrl({ peerUrls: [url] })).toBeUndefined();
  }
  expect(localPeerUrl({ peerUrls: ["http://127.0.0.1:2380", "http://m1.example.com:2380"] })).toBeUndefined();
});

test("the command for a new member includes certificates if the cluster uses TLS", () => {
  const view = (clientUrl: string, peerUrl: string) =>
    ({
      self: "1",
      members: [{ id: "1", clientUrls: [clientUrl], peerUrls: [peerUrl] }],
    }) as unknown as ClusterView;
  const plain = joinCommand(view("http://a:2379", "http://a:2380"), "n2", "", bare);
  expect(plain.split("\n")).toEqual([
    "keelson --name n2 --data-dir n2.keelson \\",
    "  --join http://a:2379 \\",
    "  --listen-client-urls http://ADDRESS:2379 --advertise-client-urls http://ADDRESS:2379 \\",
    "  --listen-peer-urls http://ADDRESS:2380 --initial-advertise-peer-urls http://ADDRESS:2380",
  ]);
  const secure = joinCommand(view("https://a:2379", "https://a:2380"), "n2", "", bare);
  expect(secure).toContain("--listen-peer-urls https://ADDRESS:2380");
  expect(secure).toContain(
    "--cert-file certs/n2/server.crt \\\n  --key-file certs/n2/server.key \\\n  --trusted-ca-file",
  );
  expect(secure).toEndWith("--peer-trusted-ca-file certs/n2/peer-ca.crt");
});

test("the generated command uses no remote loopback address and listens on no host name", () => {
  const members = [{ id: "1", clientUrls: ["http://127.0.0.1:2379"], peerUrls: ["http://127.0.0.1:2380"] }];
  const view = { self: "1", members } as unknown as ClusterView;
  const on = (host: string) =>
    joinCommand(view, "n2", "", bare, { clientUrl: `http://${host}:1`, peerUrl: `http://${host}:2` });
  expect(joinCommand(view, "n2", "", bare)).toContain("--join http://ADDRESS_OF_THIS_MEMBER:2379");
  expect(on("127.0.0.1")).toContain("--join http://127.0.0.1:2379");
  expect(on("n2.example")).toContain(
    "--listen-peer-urls http://0.0.0.0:2 --initial-advertise-peer-urls http://n2.example:2",
  );
});

test("shortened member names stay distinct", () => {
  const names = ["default", "etcd-1.example.com", "ip-10-0-1-23.ec2.internal", "10.0.1.23"];
  expect(names.map((name) => shortName(name, 7))).toEqual(["default", "etcd-1", "ip-…-23", "10.….23"]);
});
