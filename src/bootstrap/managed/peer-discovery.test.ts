import { expect, test } from "bun:test";
import { readArguments } from "../../config/arguments";
import { buildOptions } from "../../config/complete-options";
import { PeerDiscovery } from "./peer-discovery";

const own = "10.0.0.2";
/** An error code stands for a failing lookup. */
type Zone = Record<string, readonly string[] | string>;

function discoveryOf(peers: string, zone: Zone, storedPeerUrl?: string): PeerDiscovery {
  const line = ["--peers", peers, "--cluster-size=3", "--listen-client-urls=http://0.0.0.0:2379"];
  const options = buildOptions(readArguments(line), [], {}, "db-1");
  const addresses = async (name: string) => {
    const found = zone[name] ?? "DNS_ENOTFOUND";
    if (typeof found === "string") throw Object.assign(new Error(found), { code: found });
    return found;
  };
  return new PeerDiscovery(
    options,
    { ...options.managed!, storedPeerUrl },
    {
      addresses,
      service: async (name) => (await addresses(name)).map((target) => ({ name: target, port: 2380 })),
      sourceAddressFor: async () => own,
      localAddresses: () => ["127.0.0.1", own],
    },
  );
}

test.each<[string, string, Zone, string]>([
  ["the item with its name", "db-0.x,db-1.x,db-2.x", {}, "db-1.x"],
  ["the item with its address", `10.0.0.1,${own},10.0.0.3`, {}, own],
  ["the item that resolves to it", "a,b,c", { a: ["10.0.0.1"], b: [own] }, "b"],
  ["its host name if no item matches", "a,b,c", {}, "db-1"],
  ["its address if it joins members with addresses", "10.0.0.1,10.0.0.3", {}, own],
  ["its name in the domain of the members that it joins", "a.x,b.x", { "db-1.x": [own] }, "db-1.x"],
  ["its host name if that domain does not have it", "a.x,b.x", {}, "db-1"],
  ["the SRV target with its name", "srv:s", { s: ["db-10.x.", "DB-1.x."] }, "db-1.x"],
  ["its name below the DNS name", "dns:x", { x: [own], "db-1.x": [own] }, "db-1.x"],
  ["its host name if there is no such name", "dns:x", { x: [own] }, "db-1"],
])("a member advertises %s", async (_, peers, zone, host) => {
  const discovery = discoveryOf(peers, zone);
  await discovery.discover();
  expect([discovery.isListed, discovery.advertised]).toEqual([
    true,
    { initialAdvertisePeerUrls: [`http://${host}:2380`], advertiseClientUrls: [`http://${host}:2379`] },
  ]);
});

test.each<[string, string, Zone]>([
  ["the SRV answer lacks it", "srv:s", { s: ["db-0.x"] }],
  ["the DNS answer lacks its address", "dns:x", { x: ["10.0.0.1"], "db-1.x": [own] }],
  ["its name still has a previous address", "dns:x", { x: [own], "db-1.x": ["10.0.0.9"] }],
  ["the lookup of its name times out", "dns:x", { x: [own], "db-1.x": "DNS_ETIMEOUT" }],
])("a member does not guess its address while %s", async (_, peers, zone) => {
  const discovery = discoveryOf(peers, zone);
  await discovery.discover();
  expect(discovery.isListed).toBe(false);
  discovery.useStored(["http://stored:2380"]);
  expect(discovery.advertised.advertiseClientUrls).toEqual(["http://stored:2379"]);
});

test("each round uses the current DNS answer, and one failed lookup fails the round", async () => {
  const zone: Zone = { x: [own, "fd00::2"] };
  const discovery = discoveryOf("dns:x,seed:99", zone);
  expect(await discovery.discover()).toEqual([`http://${own}:2380`, "http://seed:99"]);
  zone["x"] = ["fd00::3"];
  expect(await discovery.discover()).toEqual(["http://[fd00::3]:2380", "http://seed:99"]);
  expect(["http://[fd00::3]:2380", "http://seed:99"].map((url) => discovery.isBareAddress(url))).toEqual([
    true,
    false,
  ]);
  zone["x"] = "DNS_ETIMEOUT";
  await expect(discovery.discover()).rejects.toThrow("dns:x: DNS lookup failed");
});

test.each<[string, string, string, string[]]>([
  ["10.0.0.1,10.0.0.9,10.0.0.3", "10.0.0.9", own, [own, "db-1"]],
  ["a,b,c", "b", "db-1", [own, "db-1"]],
  ["a,b", "10.0.0.9", own, [own, "db-1"]],
  [`10.0.0.1,${own},10.0.0.3`, "10.0.0.9", own, []],
  ["dns:x", "b", "db-1", []],
])(
  "with --peers %s, a member that has left %s advertises %s, and may try %j",
  async (peers, old, host, more) => {
    const urlsAt = (one: string) => [`http://${one}:2380`];
    const discovery = discoveryOf(peers, { a: ["10.0.0.1"], b: ["10.0.0.9"], x: [own] }, urlsAt(old)[0]);
    await discovery.discover();
    expect(discovery.advertised.initialAdvertisePeerUrls).toEqual(urlsAt(host));
    expect(await discovery.alternatives()).toEqual(more.map(urlsAt));
  },
);

test.each([
  ["10.0.0.1,10.0.0.9,10.0.0.3", own, own],
  ["10.0.0.1,10.0.0.9,10.0.0.3", "10.0.0.9", "db-1"],
  ["a,b", own, own],
  ["a,b", "10.0.0.9", "db-1"],
])("with --peers %s and a voter at %s, an empty member advertises %s", async (peers, voter, host) => {
  const discovery = discoveryOf(peers, { a: ["10.0.0.1"] });
  await discovery.discover([`http://${voter}:2380`]);
  // The volume forgets the voters when it is admitted.
  await discovery.discover();
  expect(discovery.advertised.initialAdvertisePeerUrls).toEqual([`http://${host}:2380`]);
});
