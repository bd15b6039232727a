import { expect, test } from "bun:test";
import { readArguments } from "../../config/arguments";
import { buildOptions } from "../../config/complete-options";
import { newMembers } from "./machine-tasks";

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
    passwordFiles: line.includes("--apply-file") ? ["/setup/secrets/root"] : [],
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

const preparations = [
  "Install the same version of `keelson` on each new machine. The members must be able to reach its peer port.",
  "If backups use a mounted directory or credentials from the environment, provide them on each new machine too.",
];
const startText = "On each new machine, start the member from your home directory:";

test("the password files of the setup file are copied too, and the only command starts the member", () => {
  const { instructions, commands } = growing("--peers db-1,db-2 --apply-file /setup/apply.yaml", [
    "http://db-1:2380",
    "http://db-2:2380",
  ]);
  expect(instructions.at(-2)).toEndWith(
    "`ssh HOST mkdir -p secrets && scp /setup/secrets/root HOST:secrets/root && scp /setup/apply.yaml HOST:`",
  );
  expect(commands).toEqual(["keelson --peers db-1,db-2 --cluster-size 4 --apply-file apply.yaml"]);
});

test("a held feature level is passed on", () => {
  const { commands } = growing("--peers db-1,db-2 --hold-feature-level 9", [
    "http://db-1:2380",
    "http://db-2:2380",
  ]);
  expect(commands).toEqual(["keelson --peers db-1,db-2 --cluster-size 4 --hold-feature-level 9"]);
});

test("Compose gets new services", () => {
  const line = "--peers db-1,db-2 --cluster-secret-file /etc/keelson/secrets/shared/cluster-secret";
  const { instructions, commands } = growing(line, ["http://db-1:2380", "http://db-2:2380"]);
  expect(instructions.join()).toContain("--peers=db-1,db-2,db-3,db-4");
  expect(commands).toEqual(["docker compose up -d db-3 db-4"]);
});

test("a fixed list is replaced by the current members, and one-time flags are left out", () => {
  const line =
    "--peers db-1,gone --cluster-secret-file s --data-dir /d --force-new-cluster-on db-1 --compression=false";
  expect(growing(line, ["http://db-1:2380"])).toEqual({
    instructions: [
      ...preparations,
      "On db-1, copy the required files from the member's working directory to each new HOST: `scp s HOST:`",
      startText,
    ],
    commands: [
      "keelson --peers http://db-1:2380 --cluster-size 3 --data-dir /d --compression=false --cluster-secret-file s",
    ],
  });
});

test("a DNS name is kept, and the operator is told to extend it", () => {
  expect(growing("--peers dns:db --cluster-size 1", ["http://db-1:2380"])).toEqual({
    instructions: [...preparations, "Add each new machine to the DNS records of dns:db.", startText],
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
  expect(instructions.join("\n")).toMatch(/Issue certificates[^]*Replace COMMAND[^]*all addresses/);
});

test("on loopback, a new member gets the https URL of a member that also has an http one", () => {
  const line =
    "--peers 127.0.0.1:2380 --auto-tls --listen-client-urls http://127.0.0.1:2379,https://127.0.0.1:2379";
  expect(growing(line, ["http://127.0.0.1:2380"]).commands[0]).toContain(" --listen-client-urls https://");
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
