/** What a dashboard made for etcd finds: the same work on both, then one scrape beside the other. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Etcdctl } from "../tools/etcdctl";
import { pageText } from "../tools/manual";
import { type Server, startEtcd, startKeelson } from "../tools/server";

interface Family {
  readonly type: string;
  /** Of its last sample. */
  value: number;
  /** Each sample's name and labels, as text; histograms without their bounds. */
  readonly samples: Set<string>;
  readonly bounds: Set<string>;
}

function familiesOf(text: string): Map<string, Family> {
  const families = new Map<string, Family>();
  let family: Family = { type: "", value: 0, samples: new Set(), bounds: new Set() };
  for (const line of text.split("\n")) {
    const declared = /^# TYPE (\S+) (\S+)$/.exec(line);
    if (declared !== null) {
      family = { type: declared[2]!, value: 0, samples: new Set(), bounds: new Set() };
      families.set(declared[1]!, family);
    } else if (line !== "" && !line.startsWith("#")) {
      const name = line.slice(0, line.lastIndexOf(" "));
      family.value = Number(line.slice(name.length));
      const bound = /,?le="([^"]+)"/.exec(name);
      if (bound !== null) family.bounds.add(bound[1]!);
      family.samples.add(bound === null ? name : name.replace(bound[0], ""));
    }
  }
  return families;
}

/** What etcd counts of things that are not here. */
const leftOut = [
  /^go_/,
  /^etcd_server_go_version$/,
  // Counted in keelson_http_requests_total.
  /^promhttp_/,
  /^etcd_grpc_proxy_/,
  // bbolt's own steps of a commit, and the encoding of a file that is not there.
  /^etcd_debugging_disk_backend_commit_/,
  /^etcd_debugging_snap_save_marshalling_duration_seconds$/,
];

async function scrapeAfterWork(server: Server): Promise<Map<string, Family>> {
  const etcdctl = await Etcdctl.for(server.url);
  for (const command of [
    ["put", "a", "1"],
    ["get", "a"],
    ["del", "a"],
    ["lease", "grant", "100"],
    ["compaction", "3", "--physical"],
  ]) {
    expect((await etcdctl.run(command)).code).toBe(0);
  }
  for (const txn of [
    // Created, then left alone; then three operations in one.
    'mod("k") = "0"\n\nput k 12\n\nget k\n\n',
    'mod("k") = "0"\n\nput k 12\n\nget k\n\n',
    "\nput k 1\nput l 2\ndel m\n\n\n",
  ]) {
    expect((await etcdctl.run(["txn"], txn)).code).toBe(0);
  }
  for (const command of [["compaction", "5", "--physical"], ["defrag"]])
    expect((await etcdctl.run(command)).code).toBe(0);
  for (const page of ["livez", "readyz"]) expect((await fetch(`${server.url}/${page}`)).status).toBe(200);
  return familiesOf(await (await fetch(`${server.url}/metrics`)).text());
}

describe("a scrape compared with a real etcd's", () => {
  let servers: Server[] = [];
  let etcd: Map<string, Family>;
  let keelson: Map<string, Family>;

  beforeAll(async () => {
    servers = await Promise.all([startEtcd(), startKeelson()]);
    [etcd, keelson] = (await Promise.all(servers.map(scrapeAfterWork))) as [typeof etcd, typeof keelson];
  });
  afterAll(async () => {
    await Promise.all(servers.map((server) => server.stop(3_000)));
  });

  const shared = (): [string, Family, Family][] =>
    [...etcd].flatMap(([name, theirs]) => {
      const ours = keelson.get(name);
      return ours === undefined ? [] : [[name, theirs, ours] as [string, Family, Family]];
    });

  test("has every series except those of components that Keelson lacks", () => {
    const missing = [...etcd.keys()].filter((name) => !keelson.has(name));
    expect(missing.filter((name) => !leftOut.some((pattern) => pattern.test(name)))).toEqual([]);
  });

  test("has only metrics that the manual lists, with their types and labels", () => {
    const rows = pageText("web/docs/metrics.md").matchAll(/^\| `(\w+)` +\| (\w+) +\|([^|]*)\|/gm);
    const listed = new Map(Array.from(rows, ([, name, type, labels]) => [name, { type, labels: labels! }]));
    expect(keelson.size).toBeGreaterThan(150);
    for (const [name, { type, samples }] of keelson) {
      expect([name, listed.get(name)?.type]).toEqual([name, type]);
      const labels = (listed.get(name)!.labels.match(/\w+/g) ?? []).sort();
      for (const sample of samples)
        expect([name, (sample.match(/\w+(?==")/g) ?? []).sort()]).toEqual([name, labels]);
    }
  });

  test("has the same types and bucket bounds", () => {
    expect(etcd.size).toBeGreaterThan(100);
    for (const [name, theirs, ours] of shared()) {
      expect({ name, type: ours.type, bounds: [...ours.bounds] }).toEqual({
        name,
        type: theirs.type,
        bounds: [...theirs.bounds],
      });
    }
  });

  test("has every sample with the same labels in the same order", () => {
    const same = (sample: string): string =>
      sample.replace(/(server_id|Local|Remote)="[0-9a-f]+"/g, '$1="id"');
    for (const [name, theirs, ours] of shared()) {
      const known = new Set([...ours.samples].map(same));
      // etcd also measures the requests that it sends to itself, and the health checks that fail during its start.
      const asked = [...theirs.samples].filter(
        (one) => !/^etcd_server_request_duration.*(?:type="Cluster|success="false",type="Range")/.test(one),
      );
      expect({ name, missing: asked.map(same).filter((one) => !known.has(one)) }).toEqual({
        name,
        missing: [],
      });
    }
  });

  test("counts the same work identically, including operations inside transactions", () => {
    // The last sample of a histogram is its count.
    const counted = (families: Map<string, Family>) =>
      Object.fromEntries(
        [
          "etcd_mvcc_put_total",
          "etcd_mvcc_delete_total",
          "etcd_mvcc_txn_total",
          "etcd_debugging_mvcc_total_put_size_in_bytes",
          "etcd_debugging_mvcc_db_compaction_keys_total",
          "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
          "etcd_debugging_lease_granted_total",
          "etcd_disk_backend_defrag_duration_seconds",
        ].map((name) => [name, families.get(name)?.value]),
      );
    expect(counted(keelson)).toEqual(counted(etcd));
    expect(counted(keelson)["etcd_mvcc_put_total"]).toBe(4);
  });

  test("counts each range, and times it by its outcome", async () => {
    for (const server of servers) {
      const etcdctl = await Etcdctl.for(server.url);
      const ranges = async (): Promise<number[]> => {
        const text = await (await fetch(`${server.url}/metrics`)).text();
        return [
          /^etcd_mvcc_range_total (\d+)$/m,
          /^etcd_server_range_duration_seconds_count\{success="true"\} (\d+)$/m,
          /^etcd_server_range_duration_seconds_count\{success="false"\} (\d+)$/m,
        ].map((line) => Number(line.exec(text)?.[1] ?? 0));
      };
      const before = await ranges();
      expect((await etcdctl.run(["get", "k"])).code).toBe(0);
      expect((await etcdctl.run(["get", "--prefix", ""])).code).toBe(0);
      expect((await etcdctl.run(["get", "k", "--rev=1"])).stderr).toContain("compacted");
      // The compare and the read of what runs then are ranges, too.
      expect((await etcdctl.run(["txn"], 'mod("k") > "0"\n\nget k\n\n\n')).code).toBe(0);
      const after = await ranges();
      expect([server.kind, after.map((count, at) => count - before[at]!)]).toEqual([server.kind, [5, 2, 1]]);
    }
  });
});
