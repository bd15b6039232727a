/** The audit log has the outcome of each job, whether the console, REST or a command started it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { AuditPageJson } from "../../src/rest/operations/access/audit";
import { setSchedule, untilBackedUp } from "../tools/backups";
import { GrpcClient } from "../tools/grpc-client";
import { RestoreClient } from "../tools/restores";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { signedIn } from "./signing-in";
import type { Visitor } from "./visitor";

const folder = join(scratchDir("backups"), "nightly");
const credentials = `root:${passwordOf("root")}`;
let server: Server;
let api: RestoreClient;
let visitor: Visitor;

beforeAll(async () => {
  server = await startKeelson({ flags: ["--bcrypt-cost=4"] });
  await setSchedule(server.url, { when: "@yearly", to: [folder], logInterval: "off" });
  await untilBackedUp(server.url);
  const client = new GrpcClient(server.url);
  await enableUsers(client);
  client.close();
  api = new RestoreClient(server.url, { authorization: `Basic ${btoa(credentials)}` });
  visitor = await signedIn(server.url, "root");
});
afterAll(() => server.kill());

/** Returns the matching audit log entries, oldest first. */
async function entries(search: string): Promise<AuditPageJson["entries"]> {
  return (await api.ok<AuditPageJson>("GET", `/audit?search=${search}`)).entries.toReversed();
}

/** Waits for the newest job of this kind to finish, and returns its audit log entries. */
async function entriesOfJob(kind: string): Promise<AuditPageJson["entries"]> {
  const { jobs } = await api.ok<{ jobs: { id: string; kind: string }[] }>("GET", "/jobs");
  const { id } = jobs.find((job) => job.kind === kind)!;
  const own = async () => (await entries(id)).filter(({ job }) => job === id);
  await until("the outcome is logged", async () => (await own()).at(-1)?.action === `Job/${kind}`, 10_000);
  return own();
}

async function keelson(...words: string[]): Promise<void> {
  const flags = [`--endpoints=${server.url}`, `--user=${credentials}`];
  const child = Bun.spawn([...keelsonCommand(), ...words, ...flags], { stdout: "ignore", stderr: "pipe" });
  expect(await child.exited, await child.stderr.text()).toBe(0);
}

const startedAndDone = [
  { result: "started", user: "root" },
  { result: "ok", user: "root" },
];

test("the jobs of REST are logged as started, and then with their outcome", async () => {
  await api.put({ "a/1": "1", "a/2": "2" });
  const { name } = await api.run("/snapshots");
  await api.run(`/snapshots/${String(name)}/verify`);
  await api.run("/maintenance/compact");
  await api.run("/maintenance/defragment");
  await api.run("/backups/verify");
  await api.run(`${await api.open({ snapshot: name })}/restore`, { withUsers: false });
  for (const kind of ["snapshot", "verify", "compact", "defragment", "verify backups", "restore"])
    expect(await entriesOfJob(kind)).toMatchObject(startedAndDone);
  expect((await entriesOfJob("snapshot"))[1]!.detail).toContain(`name=${String(name)}`);
});

test("the jobs of commands are logged with what they wrote", async () => {
  const file = join(scratchDir("import"), "b.env");
  writeFileSync(file, "X=1\nY=2\n");
  await keelson("import", file, "--prefix=b/", "--yes");
  expect(await entriesOfJob("write keys")).toMatchObject(startedAndDone);
  expect((await entriesOfJob("write keys"))[1]!.detail).toContain("written=2");
  await api.ok("DELETE", "/kv/b/X");
  await keelson("undelete", "b/X", "--yes");
  expect(await entriesOfJob("undelete")).toMatchObject(startedAndDone);
});

test("a verification that finds damage is logged as failed", async () => {
  for (const file of readdirSync(folder).filter((name) => name.includes(".db")))
    writeFileSync(join(folder, file), "damaged");
  expect(await api.run("/backups/verify")).toMatchObject({ sound: false });
  expect(await entriesOfJob("verify backups")).toMatchObject([{ result: "started" }, { result: "failed" }]);
});

test("Back up now, with the folder gone, is logged as failed and not as OK", async () => {
  rmSync(folder, { recursive: true });
  writeFileSync(folder, "");
  const page = await visitor.submit((await visitor.get("/ui/backups")).form("/ui/backups/now"));
  expect((await visitor.ended(page)).text).toContain("Failed");
  expect((await entries("Back+up+now")).map(({ result }) => result)).toEqual(["started", "failed"]);
  expect((await entriesOfJob("backup"))[1]).toMatchObject({
    user: "root",
    error: expect.stringContaining(folder),
  });
  expect((await visitor.get("/ui/audit?find=Back+up+now")).text).toMatch(
    /Failed root Back up now .* Started root Back up now/,
  );
});

test("a sign-out is logged", async () => {
  await visitor.submit((await visitor.get("/ui/")).form("/ui/logout"));
  expect(await entries("sign-out")).toMatchObject([{ kind: "login", user: "root", result: "ok" }]);
});
