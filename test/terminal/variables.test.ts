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
  "in %s, a user's variable conflicts with the secret, and a flag overrides it",
  async (words) => {
    const conflict = await run(`ETCDCTL_USER=ada:secret keelson ${words}`);
    expect(conflict.error).toEndWith(
      "ETCDCTL_USER and KEELSON_SECRET_FILE both specify a login; remove one\n",
    );
    expect(conflict.code).not.toBe(0);
    const { code, error } = await run(`keelson ${words} --user ada:secret`);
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

test.each([
  "etcdctl del --prefix both/",
  "etcdctl get both/a",
  "keelson ctl del --prefix both/",
  "keelson import keys.ndjson --yes",
  "keelson export",
  "keelson snapshot save c.db",
  "keelson scale 1",
  "keelson status",
  "keelson health",
  "keelson migrate --release",
])("conflicting endpoints are an error: %s", async (command) => {
  await run("etcdctl put both/a 1");
  const { code, out, error } = await run(`${elsewhere} ${command}`);
  expect(error).toEndWith("conflicts with ETCDCTL_ENDPOINTS (127.0.0.1:1); unset one\n");
  expect([code === 0, out]).toEqual([false, ""]);
  expect((await run("etcdctl get both/a")).out).toBe("both/a\n1\n");
});

test("on a terminal, a conflict is an error too, without a prompt", async () => {
  using terminal = new Terminal(200, { ...variables, PATH: `${programFolder()}:${process.env["PATH"]}` });
  await terminal.start(`${elsewhere} etcdctl del --prefix app/`);
  await terminal.shows(/conflicts with ETCDCTL_ENDPOINTS.*\nexit 1/);
});
