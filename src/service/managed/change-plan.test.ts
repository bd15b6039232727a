import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { isMajority } from "../../base/domain/majority";
import { readArguments } from "../../config/arguments";
import { buildOptions } from "../../config/complete-options";
import { decideChange, intendedNames } from "../../member/managed/named-change";
import type { QuorumCheck } from "../../member/membership/quorum-guard";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import type { ManagedRecord } from "../../state/managed-record";
import { nameProblem, planChange } from "./change-plan";
import type { MachineTask } from "./machine-tasks";
import { type NamedChange, planScale } from "./state";
import { keepData } from "../../base/text/keep-data";

function factsOf(hosts: readonly string[], downId = 0n) {
  const members = hosts.map((host, at) =>
    create(MemberSchema, { ID: BigInt(at + 1), name: `db-${at + 1}`, peerURLs: [`https://${host}:2380`] }),
  );
  const lists = { joins: [], departed: [], repairs: [], steps: [] };
  const record = { size: hosts.length, isPaused: false, isShrinking: false, ...lists };
  const isConnected = (id: bigint) => id !== downId;
  const quorumProblem: QuorumCheck = (staying, total = staying.length) =>
    isMajority(staying.filter(({ ID }) => isConnected(ID)).length, total) ? undefined : "one is unreachable";
  return { record, members, isConnected, quorumProblem };
}

/** The plan of db-1, which was started with `line`. */
function plan(change: NamedChange, line: string, facts = factsOf(["db-1", "db-2", "db-3"])) {
  const { effectiveFlags, settingOrigins } = buildOptions(readArguments(line.split(" ")), [], {}, "db-1");
  const origins: Record<string, string> = {
    ...settingOrigins,
    ...(line === service && { peers: "KEELSON_PEERS" }),
  };
  const settings = Object.entries(effectiveFlags).map(([name, value]) => ({
    name,
    value,
    from: origins[name],
  }));
  const passwordFiles = line.includes("--apply-file") ? ["/setup/secrets/root", "/elsewhere/app"] : [];
  return planChange(change, facts, { settings, passwordFiles, usesDns: false });
}

const commandsOf = (tasks: readonly MachineTask[]) =>
  tasks.flatMap(({ command, machines = [] }) => (command ? `${machines.join()}$ ${command}` : []));

const secure = "--peers db-1,db-2,gone --secure --cluster-secret-file";
const service = `${secure} /etc/keelson/secrets/cluster-secret --data-dir /var/lib/keelson/data`;

test("a new machine gets every key file, and the current members as its peers", () => {
  const { start } = plan({ add: "db-4", remove: "db-2" }, `${secure} a/key --encryption-key-file /b/key`);
  const [copy, run] = commandsOf(start);
  expect(copy).toBe("db-1$ scp a/key db-4: &&\nscp /b/key db-4:key-2");
  expect(run).toBe(
    "db-4$ keelson --peers db-1,db-3,db-4 --cluster-size 3 --name db-4 --cluster-secret-file key --encryption-key-file key-2 --secure",
  );
});

test("password files keep their place beside the setup file", () => {
  const [copy] = commandsOf(plan({ add: "db-4" }, `${secure} s --apply-file /setup/apply.yaml`).start);
  expect(copy).toStartWith(
    "db-1$ ssh db-4 mkdir -p secrets &&\nscp /setup/secrets/root db-4:secrets/root &&\n",
  );
  expect(copy).not.toContain("elsewhere");
});

test("under systemd, the commands install and stop the service", () => {
  const install = "sudo keelson init systemd --install --";
  expect(commandsOf(plan({ add: "db-4" }, service).start)).toEqual([
    "db-1$ sudo cat /etc/keelson/secrets/cluster-secret | ssh db-4 'umask 077 && cat > cluster.secret'",
    `db-4$ ${install} --peers db-1,db-2,db-3,db-4 --cluster-size 4 --name db-4 --cluster-secret-file cluster.secret --secure`,
  ]);
  expect(commandsOf(plan({ remove: "db-2" }, service).finish)).toEqual([
    "db-2$ sudo systemctl disable --now keelson",
  ]);
});

test("the members that stay need no new settings", () => {
  expect(plan({ remove: "db-2" }, `${secure} s`).finish.map(({ text }) => text)).toEqual([
    "Stop db-2 if it is still running.",
    "Erase the data, secrets and settings on db-2. If it was unreachable or fenced, first keep a copy of its data.",
    "Update the endpoints of your clients, including KEELSON_ENDPOINTS.",
  ]);
});

test("the last step names the secrets that are left on the old and the new machine", () => {
  const removal = plan({ remove: "db-2" }, `${secure} s --encryption-key-file /key`);
  expect(removal.finish[1]!.text).toContain("master key");
  expect(plan({ add: "db-3" }, service).finish[0]!.text).toContain("home directory on db-3");
});

test.each([
  [["db-1.example"], "db-1.example,db-4.example --cluster-size 2"],
  [["10.0.0.1"], "https://10.0.0.1:2380 --cluster-size 2"],
  [["10.0.0.1", "10.0.0.2", "10.0.0.3"], "10.0.0.2,10.0.0.3 --cluster-size 3"],
])("a replacement in %j cannot form a cluster of its own", (hosts, flags) => {
  const { start } = plan({ add: "db-4", remove: "db-1" }, `${secure} s`, factsOf(hosts));
  expect(start.at(-1)!.command).toStartWith(`keelson --peers ${flags} `);
});

test("on loopback, a replacement does not take the ports of the running member", () => {
  const facts = factsOf(["a", "b"]);
  for (const [at, member] of facts.members.entries()) member.peerURLs = [`http://127.0.0.1:${2380 + 2 * at}`];
  const { start } = plan({ add: "db-4", remove: "db-2" }, "--peers 127.0.0.1:2380,127.0.0.1:2382", facts);
  expect(start.at(-1)!.command).toContain("--listen-peer-urls http://127.0.0.1:2383");
});

test("free places do not count for the quorum after a change", () => {
  const facts = factsOf(["db-1", "db-2", "db-3"]);
  facts.record.size = 5;
  expect(plan({ remove: "db-2" }, service, facts)).toMatchObject({ size: 4, voters: 2 });
  expect(plan({ add: "db-4" }, service, facts)).toMatchObject({ size: 5, voters: 4 });
  expect(plan({ add: "db-4", remove: "db-2" }, service, facts)).toMatchObject({ size: 5, voters: 3 });
});

test("Compose gets a service, and a pod can only be replaced under its name", () => {
  const compose = plan({ add: "db-4" }, `${secure} /etc/keelson/secrets/shared/cluster-secret`);
  expect(compose.start.at(-1)!.command).toBe("docker compose up -d db-4");
  const pods = "--peers srv:_peer._tcp.db.default.svc --cluster-size 3";
  expect(plan({ remove: "db-2" }, pods).refusal).toEndWith("Set the replica count to 2.");
  expect(plan({ add: "db-2", remove: "db-2" }, pods).start).toEqual([
    { text: `Delete the PersistentVolumeClaim and the pod of db-2. ${keepData}.` },
  ]);
});

test("scaling names the members that are down and stay, and a removal by name takes the chosen one", () => {
  const facts = factsOf(["db-1", "db-2", "db-3", "db-4"], 2n);
  expect(planScale(3, facts)).toMatchObject({ removes: ["db-4"], down: ["db-2"] });
  expect(plan({ remove: "db-2" }, service, facts)).toMatchObject({ size: 3, removes: ["db-2"], down: [] });
  expect(plan({ remove: "db-9" }, service, facts).refusal).toStartWith("No member is named db-9");
  expect(plan({ add: "db-3", remove: "db-2" }, service, facts).refusal).toStartWith(
    "db-3 is already a member",
  );
});

test("a new name must not differ only in case from a member's", () => {
  const facts = factsOf(["db-1", "db-2"]);
  expect(nameProblem("DB-2", facts)).toContain("db-2");
  expect(nameProblem("db-2", facts)).toBeUndefined();
});

test("the preview of scaling mentions a pending replacement", () => {
  const facts = factsOf(["db-1", "db-2", "db-3"]);
  const record = { ...facts.record, size: 4, expected: [{ name: "db-5", replaces: "db-3" }] };
  expect(planScale(3, { ...facts, record }).warnings.join()).toContain("cancels the replacement of db-3");
  expect(planScale(4, { ...facts, record }).warnings.join()).toContain("decreases by one");
});

test("the members that a forced recovery has removed can be replaced, and the size stays", () => {
  const facts = factsOf(["db-1"]);
  const addresses = ["db-1", "db-2", "db-3"].map((name) => ({ name, peerUrl: `https://${name}:2380` }));
  let record: ManagedRecord = { ...facts.record, size: 3, addresses };
  expect(decideChange({ remove: "db-2", add: "db-2" }, { ...facts, record })).toEqual({ record });
  for (const change of [
    { remove: "db-2", add: "db-4" },
    { remove: "db-3", add: "db-5" },
  ]) {
    const decided = decideChange(change, { ...facts, record });
    if ("reason" in decided) throw new Error(decided.message);
    record = decided.record;
    expect(record.size).toBe(3);
    const repair = { ...change, add: change.remove };
    expect(decideChange(repair, { ...facts, record })).toHaveProperty("reason", "configuration");
  }
  expect(intendedNames({ ...facts, record })).toEqual(["db-1", "db-4", "db-5"]);
});
