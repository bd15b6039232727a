import { describe, expect, test } from "bun:test";
import { foundCluster } from "../member/membership/bootstrap";
import { discoverMembers, type DiscoveryIo, type ServiceRecord } from "./discovery";

const addresses: Readonly<Record<string, string>> = {
  "m1.example.com": "10.0.0.1",
  "m2.example.com": "10.0.0.2",
  "m3.example.com": "10.0.0.3",
  "10.0.0.2": "10.0.0.2",
};
const three = [1, 2, 3].map((n) => ({ name: `m${n}.example.com.`, port: 2380 }));

function dnsWith(services: Readonly<Record<string, readonly ServiceRecord[]>>): DiscoveryIo {
  const known = async <Value>(value: Value | undefined, name: string): Promise<Value> => {
    if (value === undefined) throw new Error(`ENOTFOUND ${name}`);
    return value;
  };
  return {
    service: (name) => known(services[name], name),
    addresses: async (host) => [await known(addresses[host], host)],
    report() {},
  };
}

const wish = {
  domain: "example.com",
  serviceName: "",
  name: "own",
  peerUrls: ["http://m1.example.com:2380"],
};
const plain = { "_etcd-server._tcp.example.com": three };

describe("--discovery-srv", () => {
  test("finds the members, and this one among them by its name or its address", async () => {
    for (const [peerUrl, at] of [
      ["http://m1.example.com:2380", 0],
      ["http://10.0.0.2:2380", 1],
    ] as const) {
      const found = await discoverMembers({ ...wish, peerUrls: [peerUrl] }, dnsWith(plain));
      expect(found.find(({ name }) => name === "own")?.peerUrls).toEqual([
        `http://m${at + 1}.example.com:2380`,
      ]);
      expect(found.flatMap(({ peerUrls }) => peerUrls).sort()).toEqual(
        three.map(({ name }) => `http://${name.slice(0, -1)}:2380`),
      );
    }
  });

  test("gives all founding members the same initial entries", async () => {
    const logs = await Promise.all(
      ["m1", "m2", "m3"].map(async (name) => {
        const peerUrls = [`http://${name}.example.com:2380`];
        const members = await discoverMembers({ ...wish, name, peerUrls }, dnsWith(plain));
        const { identity, first } = foundCluster(name, members, "token");
        return { cluster: identity.clusterId, first };
      }),
    );
    expect(logs[1]).toEqual(logs[0]!);
    expect(logs[2]).toEqual(logs[0]!);
  });

  test("queries the service named by --discovery-srv-name", async () => {
    const io = dnsWith({ "_etcd-server-blue._tcp.example.com": three });
    expect(await discoverMembers({ ...wish, serviceName: "blue" }, io)).toHaveLength(3);
    expect(await discoverMembers(wish, io).catch(String)).toContain(
      "error querying DNS SRV records for _etcd-server._tcp.example.com: ENOTFOUND",
    );
  });

  test("finds TLS members under the TLS service name", async () => {
    const secure = { ...wish, peerUrls: ["https://m1.example.com:2380"] };
    const found = await discoverMembers(secure, dnsWith({ "_etcd-server-ssl._tcp.example.com": three }));
    expect(found.map(({ peerUrls }) => peerUrls[0])).toEqual(
      three.map(({ name }) => `https://${name.slice(0, -1)}:2380`),
    );
  });

  test("treats a record whose host does not resolve yet as another member", async () => {
    const records = [...three.slice(0, 1), { name: "later.example.com.", port: 2380 }];
    const found = await discoverMembers(wish, dnsWith({ "_etcd-server._tcp.example.com": records }));
    expect(found.map(({ peerUrls }) => peerUrls[0])).toEqual([
      "http://m1.example.com:2380",
      "http://later.example.com:2380",
    ]);
  });

  test("fails without a record for this member, or without records for its scheme", async () => {
    const elsewhere = { ...wish, peerUrls: ["http://m1.example.com:2381"] };
    expect(await discoverMembers(elsewhere, dnsWith(plain)).catch(String)).toContain(
      'cannot find local etcd member "own" in SRV records',
    );
    const secure = dnsWith({ "_etcd-server-ssl._tcp.example.com": three });
    expect(await discoverMembers(wish, secure).catch(String)).toContain(
      "error querying DNS SRV records for _etcd-server._tcp.example.com",
    );
  });
});
