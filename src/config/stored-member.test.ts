import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdirSync, writeFileSync } from "node:fs";
import { scratchDir } from "../../test/tools/server";
import { readArguments } from "./arguments";
import { buildOptions } from "./complete-options";
import { noteChecksumOf } from "./stored-member";

const start = process.cwd();
beforeEach(() => process.chdir(scratchDir("stored-member")));
afterEach(() => process.chdir(start));

const members = ["db-1", "db-2", "db-4"].map((name) => ({ name, peerUrls: [`http://${name}:2380`] }));

function store(directory: string, note: object, checksum = noteChecksumOf(note)): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(`${directory}/managed.json`, JSON.stringify({ format: 1, checksum, note }));
}

const optionsOn = (hostName: string, ...flags: string[]) =>
  buildOptions(readArguments(["--peers=db-1,db-2,db-3", ...flags]), [], {}, hostName);

test.each([
  ["localhost", "db-1"],
  ["localhost.localdomain", "db-1"],
  ["ip-10-0-0-1", "db-1"],
  // The start then refuses the swapped volume.
  ["db-4", "db-4"],
])("on the host %s, the member db-1 is named %s", (hostName, name) => {
  store("default.keelson", { member: { name: "db-1" }, members });
  expect(optionsOn(hostName).name).toBe(name);
  expect(optionsOn(hostName, "--name=given").name).toBe("given");
});

test("settings that name a member use the stored name", () => {
  store("default.keelson", { member: { name: "db-1" }, members });
  expect(optionsOn("localhost", "--force-new-cluster-on=db-1")).toMatchObject({
    forceNewCluster: true,
    initialAdvertisePeerUrls: ["http://db-1:2380"],
  });
  expect(optionsOn("localhost", "--force-new-cluster-on=localhost").forceNewCluster).toBe(false);
});

test("on a renamed host, a member keeps the port of its entry, and the new host name also names it", () => {
  store("default.keelson", { member: { name: "db-1" }, members });
  expect(optionsOn("other", "--peers=db-1:2391,db-2:2392", "--force-new-cluster-on=other")).toMatchObject({
    listenPeerEndpoints: [{ port: 2391 }],
    forceNewCluster: true,
  });
});

test("a note of release 0.5.0 cannot rule out swapped volumes, and a damaged one is ignored", () => {
  store("default.keelson", { member: { name: "db-1" } });
  expect([optionsOn("localhost").name, optionsOn("db-2").name]).toEqual(["db-1", "db-2"]);
  store("default.keelson", { member: { name: "db-1" }, members }, 0);
  expect(optionsOn("other").name).toBe("other");
});

test("a member finds its data when --name is dropped", () => {
  store("db-4.keelson", { member: { name: "db-4" }, members });
  // A start that only waited has left no data.
  store("default.keelson", {});
  expect(optionsOn("db-4.example").dataDirectory).toBe("db-4.keelson");
  expect(() => optionsOn("localhost")).toThrow("--data-dir is required, because db-4.keelson may contain");
  expect(optionsOn("localhost", "--data-dir=default.keelson").dataDirectory).toBe("default.keelson");
});

test("a member finds its data when --name is added, but another member does not take it", () => {
  store("default.keelson", { member: { name: "db-1" }, members });
  expect(optionsOn("db-1", "--name=db-1").dataDirectory).toBe("default.keelson");
  for (const name of ["db-1.example", "DB-1", "other"])
    expect(() => optionsOn("db-1", `--name=${name}`)).toThrow("--data-dir is required");
  expect(optionsOn("db-1", "--name=m2", "--peers=127.0.0.1:1,127.0.0.1:2").dataDirectory).toBe("m2.keelson");
  expect(optionsOn("laptop", "--name=db-2").dataDirectory).toBe("db-2.keelson");
});
