/** A shell in which the two connection variables of a `--secure` cluster are exported. */
import { afterAll, beforeAll, expect, onTestFinished, test } from "bun:test";
import { newSecureCluster, quickFlags, type SecureCluster } from "../tools/secure-cluster";
import { scratchDir, startKeelson } from "../tools/server";
import { Terminal } from "../tools/terminal";
import { programFolder, shell, waitingFunctions } from "./programs";

const cwd = scratchDir("variables");
let cluster: SecureCluster;
let variables: Record<string, string>;
const run = (script: string) => shell(script, variables, cwd);
const elsewhere = "ETCDCTL_ENDPOINTS=127.0.0.1:1";

beforeAll(async () => {
  cluster = await newSecureCluster({ size: 3, flags: quickFlags });
  await Promise.all(cluster.members.map((member) => cluster.launch(member)));
  await cluster.voters();
  variables = {
    KEELSON_ENDPOINTS: cluster.endpoints.replaceAll("https://", ""),
    KEELSON_SECRET_FILE: cluster.secretFile,
  };
});
afterAll(() => cluster.kill());

test.each([
  "keelson ctl put app/a 1; etcdctl get app/a; keelson ctl history app/a; keelson ctl ls app/",
  "keelson ctl endpoint status --cluster; keelson ctl defrag --cluster; keelson ctl lock a -- true",
  "keelson health; keelson top --once; keelson audit; keelson space; keelson job list",
  "keelson status | grep Leader; keelson doctor -w json | grep -i backup",
  "keelson managed status; keelson scale 3; keelson label set production",
  "echo 'users: [{name: ada, passwordEnv: ADA}]' > apply.yaml; ADA=secret keelson apply -f apply.yaml",
  "keelson export > keys.ndjson; keelson import keys.ndjson --yes",
  "keelson protect add kept/; keelson quota list; keelson rollback list; keelson moment create before",
  "keelson snapshot save a.db; keelson snapshot take; keelson snapshot list; keelson restore --file a.db --dry-run",
  "mkdir backups; keelson backup schedule set --when 1h --to $PWD/backups; keelson backup now; keelson backup list",
  "keelson bench put --total 5 --clients 1 --endpoints $KEELSON_ENDPOINTS",
  "keelson __complete ctl get ap | grep app/",
  "keelson credentials --client root | grep export > exports; unset ${!KEELSON_*}; . ./exports; keelson ctl user list",
  "ETCDCTL_CERT=credentials/root.crt ETCDCTL_KEY=credentials/root.key keelson ctl user list",
  "KEELSON_SECURE=true KEELSON_CLUSTER_SECRET_FILE=$KEELSON_SECRET_FILE KEELSON_SECRET_FILE= keelson ctl user list",
])("%s", async (script) => {
  const result = await run(`set -e; ${script}`);
  expect(result).toEqual({ ...result, code: 0 });
  expect(result.error).not.toContain("Warning");
});

test.each(["ctl get app/a", "label remove", "snapshot save b.db"])(
  "a user overrides the secret in %s",
  async (words) => {
    const { code, error } = await run(`ETCDCTL_USER=ada:secret keelson ${words}`);
    expect(error).toStartWith("Warning: ETCDCTL_USER overrides KEELSON_SECRET_FILE");
    expect(error).toMatch(/permission denied|role/i);
    expect(code).not.toBe(0);
  },
);

test("a local server starts, and is reached with a flag", async () => {
  const server = await startKeelson({ env: variables });
  onTestFinished(() => server.kill());
  expect(server.log()).not.toContain("KEELSON_");
  expect(await run(`keelson ctl put a 1 --endpoints ${server.url}`)).toEqual({
    out: "OK\n",
    error: "",
    code: 0,
  });
});

test("the demo starts, and is reached with the variable that it prints", async () => {
  const { out } = await run(`${waitingFunctions}
    keelson demo --ports 0,0,0 > demo.log & has export demo.log
    eval "$(grep export demo.log)"; keelson ctl put only-in-demo 1; kill $!; wait`);
  expect(out).toBe("OK\n");
  expect((await run("keelson ctl get only-in-demo")).out).toBe("");
});

test("in a script, a conflict is a warning and the precedence stays", async () => {
  expect(await run(`etcdctl put gone 1; ${elsewhere} etcdctl del gone`)).toEqual({
    out: "OK\n1\n",
    error: expect.stringContaining("overrides ETCDCTL_ENDPOINTS (127.0.0.1:1)"),
    code: 0,
  });
});

test("on a terminal, a conflict prompts before a change, also with piped input", async () => {
  using terminal = new Terminal(200, { ...variables, PATH: `${programFolder()}:${process.env["PATH"]}` });
  const answer = async (command: string, typed: string, shown: RegExp): Promise<void> => {
    await terminal.start(command);
    await terminal.shows(/overrides ETCDCTL_ENDPOINTS.*\n.*anyway\? \[y\/N\]/);
    terminal.press(typed, "Enter");
    await terminal.shows(shown);
  };
  await answer(`echo piped | ${elsewhere} etcdctl put app/b`, "y", /OK\nexit 0/);
  const canceled = /nothing was changed\nexit 1/;
  await answer(`echo y | ${elsewhere} etcdctl put app/b`, "n", canceled);
  for (const command of ["keelson ctl del --prefix app/", "etcdctl del --prefix app/", "keelson scale 1"])
    await answer(`${elsewhere} ${command}`, "", canceled);
  await terminal.start(`${elsewhere} etcdctl get app/b`);
  await terminal.shows(/overrides.*\napp\/b\npiped\s+exit 0/);
});
