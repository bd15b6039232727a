import { expect, test } from "bun:test";
import { BadUsage } from "../config/bad-usage";
import { parseCommandLine } from "../config/parse";
import { type CommandName, loadCommand } from "./commands";
import { CommandLine } from "./framework/command-line";
import { checkVariables } from "./variable-conflicts";

const exported = { KEELSON_ENDPOINTS: "db-1:2379,db-2:2379", KEELSON_SECRET_FILE: "cluster.secret" };
const ofMember = { KEELSON_SECURE: "true", KEELSON_CLUSTER_SECRET_FILE: "other.secret" };
const elsewhere = { ETCDCTL_ENDPOINTS: "test:2379" };

async function found(command: string, variables: object) {
  const [name, ...words] = command.split(" ");
  const line = new CommandLine(await loadCommand(name as CommandName), words);
  return checkVariables(`keelson ${name}`, line, { ...exported, ...variables }).catch(
    (error: unknown) => error,
  );
}

test.each([
  [
    "ctl del a",
    elsewhere,
    "KEELSON_ENDPOINTS (db-1:2379,db-2:2379) conflicts with ETCDCTL_ENDPOINTS (test:2379)",
  ],
  ["ctl defrag", { ETCDCTL_ENDPOINTS: "db-2:2379" }, "conflicts with ETCDCTL_ENDPOINTS"],
  ["ctl del a", { ETCDCTL_ENDPOINTS: "ftp://ada:hunter2@test" }, "conflicts with ETCDCTL_ENDPOINTS"],
  ["ctl del a", { ETCDCTL_DISCOVERY_SRV: "test" }, "conflicts with ETCDCTL_DISCOVERY_SRV (test)"],
  ["bench put", {}, "conflicts with the default of bench"],
  ["apply", { ETCDCTL_USER: "ada:hunter2" }, "ETCDCTL_USER and KEELSON_SECRET_FILE"],
  ["scale 1", { ETCDCTL_CERT: "ada.crt" }, "ETCDCTL_CERT and KEELSON_SECRET_FILE"],
  ["ctl del a --certs-dir certs", {}, "KEELSON_SECRET_FILE and --certs-dir"],
  ["ctl del a --user ada", { ETCDCTL_TOKEN_FILE: "a.jwt" }, "ETCDCTL_TOKEN_FILE and --user"],
  ["backup now", ofMember, "KEELSON_SECRET_FILE and KEELSON_CLUSTER_SECRET_FILE"],
])("%s with %j is a conflict", async (command, variables, text) => {
  const result = await found(command, variables);
  expect(result).toBeInstanceOf(BadUsage);
  expect(String(result)).toContain(text);
  expect(String(result)).not.toContain("hunter2");
});

test.each([
  ["ctl del a", {}],
  ["ctl del a", { ETCDCTL_ENDPOINTS: "https://db-2:2379/, db-1" }],
  ["ctl del a --endpoints test", elsewhere],
  ["ctl del a --user ada", {}],
  ["ctl del a", { ETCDCTL_USER: "root", ETCDCTL_CACERT: "ca.crt" }],
  ["ctl del a --endpoints http://test:2379", { ETCDCTL_USER: "ada" }],
  ["ctl del a", { KEELSON_SECRET_FILE: "", ETCDCTL_USER: "ada", ETCDCTL_CERT: "a.crt" }],
  ["ctl del a", { ...ofMember, KEELSON_CLUSTER_SECRET_FILE: "./cluster.secret" }],
  ["health http://test:2379", elsewhere],
  ["ctl version", elsewhere],
])("%s with %j is no conflict", async (command, variables) => {
  expect(await found(command, variables)).toBeUndefined();
});

test.each(["ctl get a", "ctl mem li", "ctl lock --list", "status", "apply --dry-run", "import a --yes"])(
  "%s is refused too",
  async (command) => {
    expect(await found(command, elsewhere)).toBeInstanceOf(BadUsage);
  },
);

test("a server ignores the variables of commands, but never its own", () => {
  expect(parseCommandLine([], exported)).toEqual(parseCommandLine([], {}));
  const joining = ["--name=b", "--join=https://127.0.0.1:1"];
  expect(parseCommandLine(joining, exported)).toEqual(parseCommandLine(joining, {}));
  expect(parseCommandLine([], { ...exported, ...ofMember })).toMatchObject({
    line: expect.stringContaining("export KEELSON_SECRET_FILE"),
  });
  expect(parseCommandLine([], { KEELSON_SECRET_FILE: "cluster.secret" })).toMatchObject({
    warnings: [expect.stringContaining("KEELSON_CLUSTER_SECRET_FILE")],
  });
});
