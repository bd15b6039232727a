/** Members with one command line, each on its own host, find their names and each other through DNS. */
import { expect } from "bun:test";
import { chmodSync, chownSync, copyFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { TestCa } from "../../src/transport/tls/test-support";
import { Container } from "../deploy/containers/container";
import { keelsonImage } from "../deploy/containers/image";
import { isolatedTest } from "../deploy/containers/isolation";
import { type Host, startNetwork } from "../deploy/containers/network";
import { newSecretFile, readiness } from "../tools/managed-cluster";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";

const secretFile = newSecretFile();
const names = ["db-0", "db-1", "db-2"];

/** Starts a member on an empty volume. `files` is mounted at /files. */
function startMember(host: Host, files: string, flags: readonly string[]): Container {
  const image = keelsonImage();
  const volume = scratchDir("volume");
  for (const path of [volume, files, ...readdirSync(files).map((name) => join(files, name))])
    chownSync(path, image.uid, image.uid);
  chmodSync(files, 0o755);
  return new Container({
    host,
    image,
    command: [...image.entrypoint, "--cluster-size=3", "--listen-client-urls=http://0.0.0.0:2379", ...flags],
    mounts: [
      { source: volume, target: "/var/lib/keelson" },
      { source: files, target: "/files", readOnly: true },
    ],
    logFile: join(scratchDir("log"), "log"),
  });
}

function says({ hostname, address }: Host, text: string): Promise<void> {
  const clientUrl = `http://${address}:2379`;
  return until(`${hostname} says "${text}"`, async () => {
    const body = await readiness({ clientUrl, secretFile });
    return text === "ok" ? body === text : body.includes(text);
  });
}

/** Returns each member's name, peer URLs and client URLs, after all members have published them. */
async function membersAt({ address }: Host): Promise<string[]> {
  let members: Record<"name" | "peerURLs" | "clientURLs", unknown>[] = [];
  await until("all members have published their client URLs", async () => {
    const answer = await fetch(`http://${address}:2379/v3/cluster/member/list`, {
      method: "POST",
      body: "{}",
    });
    ({ members } = (await answer.json()) as { members: typeof members });
    return members.every(({ clientURLs }) => clientURLs !== undefined);
  });
  return members.map(({ name, peerURLs, clientURLs }) => [name, peerURLs, clientURLs].join(" ")).sort();
}

isolatedTest(
  import.meta.path,
  "SRV records: a partial answer forms nothing, and a moved member is repaired",
  async () => {
    const service = "_peer._tcp.cluster.test";
    const addresses: Record<string, string> = {};
    const records: { name: string; port: number }[] = [];
    const network = await startNetwork({ addresses, services: { [service]: records } });
    const files = scratchDir("files");
    copyFileSync(secretFile, join(files, "secret"));
    const flags = [`--peers=srv:${service}`, "--cluster-secret-file=/files/secret"];
    const hosts: Host[] = [];
    for (const hostname of names) hosts.push(await network.addHost({ hostname }));
    const members = hosts.map((host) => startMember(host, files, flags));
    const [first, second, third] = hosts as [Host, Host, Host];
    const publish = ({ hostname, address }: Host): void => {
      const name = `${hostname}.cluster.test`;
      if (!(name in addresses)) records.push({ name, port: 2380 });
      addresses[name] = address;
    };

    await says(first, "DNS record not found");
    publish(first);
    publish(second);
    await says(first, "--cluster-size is 3, but --peers resolves to 2 members");
    await says(third, "DNS does not list this member (db-2)");
    publish(third);
    for (const host of hosts) await says(host, "ok");
    const expected = names.map(
      (name) => `${name} http://${name}.cluster.test:2380 http://${name}.cluster.test:2379`,
    );
    expect(await membersAt(first)).toEqual(expected);

    await members[2]!.stop();
    await third.remove();
    const moved = await network.addHost({ hostname: third.hostname });
    const replacement = startMember(moved, files, flags);
    publish(moved);
    await says(moved, "ok");
    expect(await membersAt(moved)).toEqual(expected);
    expect([...members, replacement].map(({ exitCodes }) => exitCodes)).toEqual([[], [], [0], []]);
    network.stop();
  },
);

isolatedTest(import.meta.path, "one DNS name, and peer certificates that have no IP addresses", async () => {
  const addresses: Record<string, string | string[]> = {};
  const network = await startNetwork({ addresses, services: {} });
  const hosts: Host[] = [];
  for (const hostname of names) hosts.push(await network.addHost({ hostname }));
  // A resolver may cache an empty answer for a long time.
  addresses["cluster.test"] = [];
  for (const { hostname, address } of hosts) addresses[`${hostname}.cluster.test`] = address;
  const files = scratchDir("files");
  new TestCa(files).issue("peer", { hosts: names.map((name) => `${name}.cluster.test`) });
  const tls = [
    "--peer-cert-file=/files/peer.crt",
    "--peer-key-file=/files/peer.key",
    "--peer-trusted-ca-file=/files/ca.crt",
  ];
  const members = hosts.map((host) => startMember(host, files, ["--peers=cluster.test", ...tls]));
  for (const member of members)
    await until("it has asked DNS", () => member.logs().includes("DNS record not found"));
  addresses["cluster.test"] = hosts.map(({ address }) => address);
  for (const host of hosts) await says(host, "ok");
  expect(await membersAt(hosts[0]!)).toEqual(
    names.map((name) => `${name} https://${name}.cluster.test:2380 http://${name}.cluster.test:2379`),
  );
  network.stop();
});
