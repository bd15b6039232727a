import { expect, test } from "bun:test";
import { readArguments } from "../../config/arguments";
import { buildOptions } from "../../config/complete-options";
import { newMembers } from "./new-members";

/** What the member db-1, started with `line`, prints for growing from these members by two. */
function growing(line: string, peerUrls: readonly string[], clientUrls: readonly string[] = []) {
  const { effectiveFlags, settingOrigins, managed } = buildOptions(
    readArguments(line.split(" ")),
    [],
    {},
    "db-1",
  );
  return newMembers({
    settings: Object.entries(effectiveFlags).map(([name, value]) => ({
      name,
      value,
      from: settingOrigins[name],
    })),
    usesDns: managed!.peers.some(({ kind }) => kind !== "host"),
    members: peerUrls.map((url, at) => ({
      name: `db-${at + 1}`,
      peerURLs: [url],
      clientURLs: clientUrls.slice(at, at + 1),
    })),
    size: peerUrls.length + 2,
    count: 2,
  });
}

test("a fixed list is replaced by the current members, and one-time flags are left out", () => {
  const line =
    "--peers db-1,gone --cluster-secret-file s --data-dir /d --force-new-cluster-on db-1 --compression=false";
  expect(growing(line, ["http://db-1:2380"])).toEqual({
    instructions: ["Copy s to each new machine, and run this command there:"],
    commands: [
      "keelson --peers http://db-1:2380 --cluster-size 3 --data-dir /d --compression=false --cluster-secret-file s",
    ],
  });
});

test("a DNS name is kept, and the operator is told to extend it", () => {
  expect(growing("--peers dns:db --cluster-size 1", ["http://db-1:2380"])).toEqual({
    instructions: [
      "Add each new machine to the DNS records of dns:db.",
      "Run this command on each new machine:",
    ],
    commands: ["keelson --peers dns:db --cluster-size 3"],
  });
});

test("the command has neither this member's address, nor its certificate, nor a key command", () => {
  const line =
    "--peers db-1,db-2 --listen-client-urls http://10.0.0.1:2379,http://127.0.0.1:2379 --encryption-key-command hush " +
    "--peer-cert-file pki/db-1.crt --peer-key-file pki/db-1.key";
  const { instructions, commands } = growing(line, ["https://db-1:2380"]);
  expect(commands[0]).toContain(" --listen-client-urls http://0.0.0.0:2379 ");
  expect(commands[0]).toContain(' --peer-cert-file pki/"$(uname -n | cut -d. -f1)".crt');
  expect(commands[0]).not.toContain("hush");
  expect(instructions.join("\n")).toMatch(/issue a certificate[^]*Replace COMMAND[^]*all addresses/);
});

test("on loopback, each new member gets its own name, directory and ports", () => {
  const line =
    "--peers 127.0.0.1:2380 --name db-1 --data-dir /d/db-1 --listen-client-urls http://127.0.0.1:2379";
  const own = (number: number, port: number) =>
    `keelson --peers http://127.0.0.1:2380 --cluster-size 3 --name db-${number} --data-dir /d/db-${number} ` +
    `--listen-client-urls http://127.0.0.1:${port} --listen-peer-urls http://127.0.0.1:${port + 1}`;
  const { commands } = growing(line, ["http://127.0.0.1:2380"], ["http://127.0.0.1:2379"]);
  expect(commands).toEqual([own(2, 2381), own(3, 2383)]);
});

test("pods are added by the replica count, not by a command", () => {
  const line = "--peers srv:_peer._tcp.db.default.svc.cluster.local --cluster-size 1";
  expect(growing(line, ["http://db-1:2380"])).toEqual({
    instructions: ["Set the replica count to 3."],
    commands: [],
  });
});
