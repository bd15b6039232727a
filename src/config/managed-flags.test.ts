import { describe, expect, test } from "bun:test";
import { clusterSizeMax } from "../member/managed/protocol";
import { readArguments } from "./arguments";
import { buildOptions } from "./complete-options";
import { parseCommandLine } from "./parse";
import type { ServerOptions } from "./server-options";

function optionsOf(line: string, hostName = "Node-1.example.com"): ServerOptions {
  return buildOptions(readArguments(line.split(" ")), [], {}, hostName);
}

const listeners = ({ listenPeerEndpoints }: ServerOptions) => listenPeerEndpoints.map(({ url }) => url);

test("the name and URLs are derived from the host name and the matching peer entry", () => {
  const options = optionsOf(
    "--peers node-0.db,node-1.db:2390,node-2.db --listen-client-urls http://0.0.0.0:2379",
  );
  expect(options).toMatchObject({
    name: "node-1",
    initialAdvertisePeerUrls: ["http://node-1.db:2390"],
    advertiseClientUrls: ["http://node-1.db:2379"],
    bootstrapProblem: undefined,
    managed: { clusterSize: 3, findsPeerUrls: true, findsClientUrls: true },
  });
  expect(listeners(options)).toEqual(["http://0.0.0.0:2390"]);
  expect(options.settingOrigins["name"]).toBe("host name");
});

test("the data directory does not depend on the host name, so existing data is found", () => {
  expect(optionsOf("--peers a,b,c").dataDirectory).toBe(optionsOf("--log-level info").dataDirectory);
  expect(optionsOf("--peers a,b,c --name b").dataDirectory).toBe("b.keelson");
});

test("clients stay on loopback, and so do peers if all are local", () => {
  expect(optionsOf("--peers a,b,c").advertiseClientUrls).toEqual(["http://localhost:2379"]);
  const alone = optionsOf("--peers 127.0.0.1:4000");
  expect(listeners(alone)).toEqual(["http://127.0.0.1:4000"]);
  expect(alone.initialAdvertisePeerUrls).toEqual(["http://127.0.0.1:4000"]);
});

test("explicit flags take precedence", () => {
  const options = optionsOf("--peers a,b,c --name x --listen-peer-urls http://10.0.0.5:7000");
  expect(options).toMatchObject({
    name: "x",
    initialAdvertisePeerUrls: ["http://10.0.0.5:7000"],
  });
  const line =
    "--peers a,b,c --initial-advertise-peer-urls http://nat:1 --listen-client-urls http://0.0.0.0:2379";
  expect(optionsOf(line)).toMatchObject({
    initialAdvertisePeerUrls: ["http://nat:1"],
    advertiseClientUrls: ["http://nat:2379"],
    managed: { findsPeerUrls: false, findsClientUrls: false },
  });
});

test.each([
  ["db --cluster-size 3", { kind: "dns", scheme: "http", host: "db", port: 2380 }],
  ["db --cluster-size 1", { kind: "host", host: "db" }],
  ["dns:db:99 --cluster-size 1 --peer-auto-tls", { kind: "dns", scheme: "https", host: "db", port: 99 }],
  ["srv:_peer._tcp.db --cluster-size 3", { kind: "srv", host: "_peer._tcp.db" }],
  ["dns:2380,other", { kind: "host", host: "dns", port: 2380 }],
  ["[fd00::1]:99", { kind: "host", host: "fd00::1", port: 99 }],
  ["fd00::1", { kind: "host", host: "fd00::1", port: 2380 }],
])("--peers %s", (line, source) => {
  expect(optionsOf(`--peers ${line}`).managed?.peers[0]).toMatchObject(source);
});

test("--force-new-cluster-on affects only the named member", () => {
  const line = "--peers a,b,c --force-new-cluster-on b";
  expect(["a", "b", "c"].map((host) => optionsOf(line, host).forceNewCluster)).toEqual([false, true, false]);
});

test("--cluster-size has the range of `keelson scale`", () => {
  expect(optionsOf(`--peers a,b --cluster-size ${clusterSizeMax}`).managed?.clusterSize).toBe(clusterSizeMax);
  expect(() => optionsOf(`--peers a,b --cluster-size ${clusterSizeMax + 1}`)).toThrow("too large");
});

test("more peers than a cluster can have cause a warning", () => {
  const warningsFor = (count: number) => {
    const peers = Array.from({ length: count }, (_, at) => `127.0.0.1:${2_000 + at}`).join();
    const warnings: string[] = [];
    buildOptions(readArguments(["--peers", peers]), warnings, {}, "a");
    return warnings.filter((warning) => warning.includes("the limit is"));
  };
  expect(warningsFor(clusterSizeMax)).toEqual([]);
  expect(warningsFor(clusterSizeMax + 1)).toEqual([
    expect.stringContaining(`the limit is ${clusterSizeMax};`),
  ]);
});

describe("invalid flags are rejected", () => {
  test.each([
    ["--cluster-size 3", "--cluster-size: requires --peers"],
    ["--cluster-secret-file f", "--cluster-secret-file: requires --peers"],
    ["--peers a,b --initial-cluster a=http://a:2380", "--initial-cluster: cannot be used with --peers"],
    ["--peers a,b --join http://a:2379", "--join: cannot be used with --peers"],
    ["--peers a,b --discovery-srv example.com", "--discovery-srv: cannot be used with --peers"],
    ["--peers a,b --force-new-cluster", "use --force-new-cluster-on=NAME"],
    ["--peers a,b --max-learners 0", "--max-learners: must be at least 1"],
    ["--peers a,b --cluster-size 0", "--cluster-size: 0 is too small"],
    ["--peers a,b --listen-peer-urls http://127.0.0.1:0", "requires a fixed TCP port"],
    [`--peers a,b --name ${"n".repeat(254)}`, "--name: must not be longer"],
    [
      "--peers a,b --initial-advertise-peer-urls http://a:1,http://a:2,http://a:3,http://a:4,http://a:5",
      "must not have more than 4 URLs",
    ],
    ["--peers dns:db", "--cluster-size: is required"],
    ["--peers db", "--cluster-size: is required"],
    ["--peers ,", "--peers: the list is empty"],
    ["--peers a=http://a:2380", "without member names"],
    ["--peers a:0", "the port must be between"],
    ["--peers 10.0.0.256", "is not a peer URL"],
    ["--peers srv:a:1", "is not a valid SRV name"],
    ["--peers unix:///run/a", "the scheme must be http or https"],
    ["--peers https://a:2380,https://b:2380", "requires peer TLS"],
  ])("%s", (line, message) => {
    expect(() => optionsOf(line)).toThrow(message);
  });
});

test("a server without --peers refuses the variables that commands also accept, and names the alternative", () => {
  const environment = { KEELSON_SECURE: "true", KEELSON_CLUSTER_SECRET_FILE: "cluster.secret" };
  expect(parseCommandLine([], environment)).toMatchObject({
    kind: "refused",
    line: expect.stringContaining("export KEELSON_SECRET_FILE"),
  });
});

test("a peer that is listed twice gets a warning with the resulting size", () => {
  const warnings: string[] = [];
  buildOptions(readArguments(["--peers", "localhost:1,localhost:2,http://localhost:2"]), warnings, {}, "m1");
  expect(warnings).toContain(
    "--peers lists localhost:2 more than once, so a new cluster gets an intended size of 2; list each member once",
  );
});
