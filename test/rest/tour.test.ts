/** The tours of the manual, run one page after the other as a reader would; only the address is another. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { join } from "node:path";
import { scriptOf, stepsOf, undocumentedOutputs } from "../tools/documented-output";
import { ensureEtcd } from "../tools/etcd";
import { jqPath, manualBlock, manualPath, markedBlocks } from "../tools/manual";
import { scratchDir, type Server, startKeelson } from "../tools/server";

const folder = scratchDir("tour");
const pages = [
  "web/docs/quick-start.md",
  "web/docs/rest.md",
  "web/docs/command-line.md",
  "web/docs/backups.md",
  "web/docs/restore.md",
];

let server: Server;
let watching: ChildProcess;
let watched = "";
let restored: Server | undefined;
let shell: (script: string) => { readonly stdout: string; readonly stderr: string };

beforeAll(async () => {
  server = await startKeelson();
  const env = { ...process.env, PATH: manualPath(), ETCDCTL_ENDPOINTS: server.url };
  // Without a terminal it would tell its progress.
  const prelude = `curl() { command curl -sS "$@"; }`;
  shell = (script) =>
    spawnSync("bash", ["-c", `${prelude}\n${script}`], {
      cwd: folder,
      env,
      encoding: "utf8",
      timeout: 60_000,
    });
  const watch = manualBlock("tour, second terminal").trim().replace("$api", `${server.url}/api/v1`);
  watching = spawn("bash", ["-c", `exec ${watch}`], { env, stdio: ["ignore", "pipe", "ignore"] });
  watching.stdout!.on("data", (piece: Buffer) => (watched += piece.toString("utf8")));
  while (!watched.includes("event: progress")) await Bun.sleep(10);
});
afterAll(async () => {
  watching.kill();
  await restored?.stop(3_000);
  await server.stop(3_000);
});

test("most commands document their output", () => {
  const answers = pages.flatMap((page) => markedBlocks(page)).flatMap(({ text }) => stepsOf(text));
  expect(answers.filter(({ expected }) => expected !== undefined).length).toBeGreaterThan(25);
});

test.each(pages)("each command of %s prints its documented output", async (page) => {
  const { etcdutl } = await ensureEtcd();
  const all = markedBlocks(page)
    .filter(({ mark }) => mark === "tour")
    .flatMap(({ text }) => stepsOf(text));
  expect(all.filter(({ expected }) => expected !== undefined).length).toBeGreaterThan(1);
  const script = scriptOf(all)
    // Makes a directory for etcd, so it must be the original.
    .replaceAll(/^etcdutl(?= snapshot restore)/gm, etcdutl)
    .replaceAll("http://127.0.0.1:2379", server.url)
    .replaceAll("keelson snapshot save", `keelson snapshot save --endpoints ${server.url}`);
  const ran = shell(page === "web/docs/rest.md" ? `PATH=$PATH:${jqPath()}\n${script}` : script);
  expect(ran.stderr).toBe("");
  expect(undocumentedOutputs(all, ran.stdout)).toEqual([]);
});

test.each(["nightly-job", "scheduler"])("a script that is refused the lock %s does not continue", (name) => {
  const { text } = markedBlocks("web/docs/rest.md").find((block) => block.text.includes(`/locks/${name}`))!;
  const stubs = "curl() { return 22; }; sleep() { exit; }; jq() { echo continued >&2; }";
  expect(shell(`${stubs}\n${text}`).stderr).toBe("");
});

const settled = { waiting: [], shrinking: false, voters: 4, size: 3, stale: false };

test.each([
  ["the fields are in another order", JSON.stringify(settled), "joined\nremoved\n"],
  ["the response is indented", JSON.stringify(settled, null, 2), "joined\nremoved\n"],
  ["the state is stale", JSON.stringify({ ...settled, stale: true }), "joined\n"],
  ["the cluster is shrinking", JSON.stringify({ ...settled, voters: 3, shrinking: true }), ""],
  ["the member does not respond", "", ""],
])("the waits for a member change are right if %s", (_, response, printed) => {
  const blocks = manualBlock("rest: wait for a member") + manualBlock("rest: remove a member");
  const stubs = `sleep() { :; }; curl() { case "$*" in */managed) printf %s '${response}';; esac; }`;
  const ran = shell(`PATH=$PATH:${jqPath()}\n${stubs}\n${blocks.replace("{1..300}", "1 2")}`);
  expect([ran.stdout, ran.stderr]).toEqual([printed, ""]);
});

test("no REST example extracts JSON fields with text tools", () => {
  const lines = markedBlocks("web/docs/rest.md").flatMap(({ text }) => text.split("\n"));
  // `-D -` prints the headers instead of the body.
  expect(lines.filter((line) => /\b(?:grep|sed|awk|cut) /.test(line) && !line.includes("-D -"))).toEqual([]);
});

test("the manual's load example runs against a server", () => {
  const load = manualBlock("load").trim().replace("127.0.0.1:2379", server.url);
  const ran = shell(`${load} --duration 300ms --no-progress`);
  expect(ran.stderr).toBe("");
  expect(ran.stdout).toContain(" 0 failed");
});

test("the second terminal saw the changes, once each", async () => {
  while (!watched.includes("hello again")) await Bun.sleep(10);
  expect([...watched.matchAll(/^event: change$/gm)]).toHaveLength(2);
  expect(watched).not.toContain("too late");
});

test("the restored data directory serves the keys", async () => {
  restored = await startKeelson({ dataDir: join(folder, "restored") });
  const read = await fetch(`${restored.url}/api/v1/kv/greeting`);
  expect(await read.text()).toBe("hello again");
});
