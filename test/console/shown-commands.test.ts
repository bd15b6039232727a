/** Visits every page, and checks the commands that it shows, on a member with TLS and users. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { messageOf } from "../../src/base/errors";
import { type CommandName, loadCommand } from "../../src/command/commands";
import { splitLine } from "../../src/command/completion/shell-words";
import { runCaptured } from "../../src/command/framework/test-support";
import { parseCommandLine } from "../../src/config/parse";
import { pages } from "../../src/console/pages";
import { findPage } from "../../src/console/routes";
import { TestCa } from "../../src/transport/tls/test-support";
import { parsedName } from "../parity/command-line";
import { commandsOf, operationsIn, operationsOfPages } from "../parity/equivalents";
import { at, RestHarness } from "../rest/harness";
import { freePorts, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { passwordOf } from "../tools/users";
import { type Visited, Visitor } from "./visitor";

/** Downloads, parts of pages, and forms whose command appears in the preview that follows. */
const withoutCommand = [
  "/key/new",
  "/key/value",
  "/keys/rename",
  "/keys/selected",
  "/keys/stamp",
  "/moment/value",
  "/restore/:id/progress",
  "/restore/:id/value",
  "/snapshots/:name/content",
  "/space/compact/gain",
];
/** These change nothing, and exit by themselves. */
const readsOnly =
  /--dry-run|--list|--print-value|^(status|top|doctor|audit|job wait|backup (status|list)|space --|\w+ (list|show) |ctl .*\b(ls|get|list|history|diff|status|timetolive|can-i)\b)/;

const folder = scratchDir("shown-commands");
const destination = join(folder, "backups");
const ca = new TestCa(folder);
const variables = { ETCDCTL_CACERT: ca.caFile, ETCDCTL_USER: "root", ETCDCTL_PASSWORD: passwordOf("root") };
let secure: RestHarness;
let managed: RestHarness;
let root: Visitor;
/** Every response, including previews and the results of actions. */
const seen: Visited[] = [];

beforeAll(async () => {
  const { certFile, keyFile } = ca.issue("member");
  const url = `https://127.0.0.1:${(await freePorts(1))[0]}`;
  [secure, managed] = await Promise.all([
    // With a listener for HTTP, each command must also choose the right one of the two ports.
    RestHarness.start([
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      "--listen-client-http-urls=https://127.0.0.1:0",
      `--cert-file=${certFile}`,
      `--key-file=${keyFile}`,
      "--bcrypt-cost=4",
    ]),
    RestHarness.startManaged(),
  ]);
  root = new Visitor(secure.server.consoleUrls[0]!, { ca: ca.certificate });
  Object.assign(process.env, variables);
});

afterAll(async () => {
  for (const name of Object.keys(variables)) delete process.env[name];
  await Promise.all([secure.stop(), managed.stop()]);
});

function kept(page: Visited): Visited {
  if (page.status !== 200) throw new Error(`${page.url}: ${page.status} ${page.text}`);
  seen.push(page);
  return page;
}

const open = async (path: string) => kept(await root.get(`/ui${path}`));
async function submit(from: Visited | string, action: string, fields: Parameters<Visitor["submit"]>[1] = {}) {
  const page = typeof from === "string" ? await open(from) : from;
  return kept(await root.submit(page.form(`/ui${action}`), fields));
}

async function rest(method: string, path: string, body?: unknown): Promise<unknown> {
  const { status, json, text } = await secure.ask(method, path, { body });
  if (status >= 300) throw new Error(`${method} ${path}: ${text}`);
  return json;
}

async function resultOf(job: unknown): Promise<unknown> {
  const read = () => rest("GET", `/jobs/${at(job, "id")}`);
  await until("the job is done", async () => at(await read(), "state") === "done");
  return read();
}

/** Gives every page something to show. Returns the pages that no link leads to. */
async function fill(): Promise<string[]> {
  for (const value of ["1", "2"]) await rest("PUT", "/kv/app/a", value);
  const snapshot = await resultOf(await rest("POST", "/snapshots", {}));
  const name = at(snapshot, "result", "name");
  const preview = async () => {
    const id = at(await rest("POST", "/previews", { snapshot: name }), "id");
    await until(
      "the preview is open",
      async () => at(await rest("GET", `/previews/${id}`), "state") === "open",
    );
    return id;
  };
  await resultOf(await rest("POST", `/previews/${await preview()}/restore`, { withUsers: false }));
  await rest("PUT", "/kv/app/a", "3");
  await rest("PUT", "/kv/app/leased?ttl=1h", "1");
  await rest("PUT", "/moments/before", {});
  await rest("POST", "/rollbacks", { key: "app/a", value: "4", seconds: 3_600 });
  await rest("PUT", "/backups/schedule", { when: "daily", to: [destination] });
  await resultOf(await rest("POST", "/backups"));
  const id = await preview();
  await rest("PUT", "/kv/gone", "1");
  await rest("DELETE", "/kv/gone");
  const deletion = await rest("POST", "/deletion-previews", { key: "gone" });
  await resultOf({ id: at(deletion, "job") });
  await rest("POST", "/roles", { name: "readers" });
  await rest("POST", "/users", { name: "ada", noPassword: true, roles: ["readers"] });
  await rest("POST", "/users", { name: "root", password: passwordOf("root"), roles: ["root"] });
  const learner = await rest("POST", "/members", {
    peerUrls: [`https://127.0.0.1:${(await freePorts(1))[0]}`],
    learner: true,
  });
  await open("/users/enable");
  await rest("POST", "/auth/enable");
  await submit("/login", "/login", { user: "root", token: passwordOf("root") });
  const member = `/members/${at(learner, "id")}`;
  return [
    ...["promote", "remove", "lead", "replace"].map((verb) => `${member}/${verb}`),
    "/members/add?url=http://10.0.0.4:2380",
    `/jobs/${at(snapshot, "id")}`,
    `/restore/${id}`,
    `/metrics?from=${Math.floor(Date.now() / 1_000) - 600}&to=${Math.floor(Date.now() / 1_000)}`,
    "/keys/export?prefix=app/&find=a",
    "/keys/compare?from=before",
    "/watch?prefix=app/&find=a",
    "/palette?q=a",
    "/keys/stamp",
    "/users/test?user=root&access=read&scope=prefix&key=app/",
    "/keys/selected?prefix=app/",
    "/space/compact/gain",
    `/backups/list?from=${encodeURIComponent(destination)}`,
    `/restore/${id}/progress`,
    `/restore/${at(deletion, "id")}/undelete`,
  ];
}

/** Follows one link of each kind. Returns the links. */
async function crawl(visitor: Visitor, start: readonly string[]): Promise<string[]> {
  const kindOf = (link: string) =>
    link.replace(/(?<!prefix|source)=[^&]*/g, "=").replace(/help\/.*/, "help/");
  const queue = new Map(start.map((path) => [kindOf(`/ui${path}`), `/ui${path}`]));
  for (const link of queue.values()) {
    for (const next of kept(await visitor.get(link)).links.map((one) => one.split("#")[0]!))
      if (next.startsWith("/ui/") && !queue.has(kindOf(next))) queue.set(kindOf(next), next);
  }
  return [...queue.values()];
}

const routeOf = ({ url }: Pick<Visited, "url">) =>
  findPage(url.slice("/ui".length).split("?")[0]!)?.route.path;

/** The words of each simple command on a page. The manual and the preamble of the command history are left out. */
function shownOn(page: Visited): string[][] {
  if (routeOf(page) === "/help/:topic") return [];
  return page.commands
    .flatMap((text) =>
      text
        .replace(/^curl\(\) \{[^]*?^\}|^set -euo pipefail/gm, "")
        .replaceAll("\\\n", "")
        .split("\n"),
    )
    .filter((line) => line.trim() !== "" && !line.startsWith("#"))
    .flatMap((line) =>
      splitLine(line)
        .words.join("\0")
        .replace(/\0<\0[^\0]*$/, "")
        .split(/\0(?:\||&&|;)(?:\0|$)/),
    )
    .filter(Boolean)
    .map((words) => words.split("\0"));
}

async function faultOf([program, ...words]: readonly string[]): Promise<string | undefined> {
  if (program === "curl" || program === "printf") return undefined;
  if (program !== "keelson") return "is neither keelson nor curl";
  if (!words[0]!.startsWith("--")) return parsedName(words).then(() => undefined, messageOf);
  const parsed = parseCommandLine(
    words.map((word) => word.replace(/ADDRESS\w*/, "10.0.0.4")),
    {},
  );
  return parsed.kind === "server" ? undefined : JSON.stringify(parsed);
}

test("the crawl reaches every page", async () => {
  const start = await fill();
  await submit("/label", "/label", { name: "staging" });
  await submit("/protected", "/protected/add", { prefix: "system/" });
  await submit(await submit("/key/edit?k=app/a", "/key/preview", { value: "it's 5" }), "/key/save", {
    "way-back": undefined,
  });
  await submit(
    await submit("/txn", "/txn", { "success-0-key": "app/z", "success-0-value": "1" }),
    "/txn/run",
  );
  const copy = await submit("/keys/copy?prefix=app/", "/keys/copy/preview", { to: "copy/" });
  await root.ended(await submit(copy, "/keys/write"));
  kept(await root.ended(await submit("/backups", "/backups/verify")));
  const links = await crawl(root, ["/", ...start]);
  const operator = new Visitor(managed.url);
  const preview = async (path: string) => kept(await operator.get(`/ui/members/${path}`));
  for (const path of ["scale?size=3", "progress?add=m0"]) await preview(path);
  // The "cancel" and "resume" previews are available only after "add" and "pause" have been submitted.
  for (const path of ["add?name=m1", "pause"])
    await operator.submit((await preview(path)).form(`/ui/members/${path.split("?")[0]}`));
  for (const path of ["cancel?name=m1", "resume"]) await preview(path);
  const reached = new Set([...seen, ...links.map((url) => ({ url }))].map(routeOf));
  expect(pages.map(({ path }) => path).filter((path) => !reached.has(path))).toEqual([]);
});

test("pages and the command history show only curl calls, and keelson commands that the parser accepts", async () => {
  const faults = new Set<string>();
  for (const page of seen) {
    // The manual and the list of import formats describe etcdctl.
    if (!/^\/ui\/(help|palette|keys\/import)/.test(page.url) && /\betcd[cu]tl\b/.test(page.text))
      faults.add(`${page.url} mentions etcdctl`);
    for (const words of shownOn(page)) {
      const fault = await faultOf(words);
      if (fault !== undefined) faults.add(`${page.url}: ${words.join(" ")}: ${fault}`);
    }
  }
  expect([...faults]).toEqual([]);
  const history = shownOn(await open("/script")).filter(([program]) => program !== "printf");
  expect(await Promise.all(history.map((words) => parsedName(words.slice(1))))).toEqual([
    "label set",
    "protect add",
    "ctl put",
    "ctl txn",
    "ctl copy",
    "backup verify",
  ]);
});

test.each([
  "etcdctl get a",
  "for key in a b; do keelson ctl get $key; done",
  "curl x | while read key",
  "keelson get a",
])("%s is detected as an invalid command", async (text) => {
  const faults = await Promise.all(shownOn({ url: "/ui/", commands: [text] } as Visited).map(faultOf));
  expect(faults.filter(Boolean)).not.toBeEmpty();
});

test("each page shows a command of its row in test/parity", async () => {
  const namesOf = (lines: readonly (readonly string[])[]) => Promise.all(lines.map(parsedName));
  const lacking: string[] = [];
  for (const [path, row] of Object.entries(operationsOfPages)) {
    const listed = await namesOf(
      operationsIn(row)
        .flatMap(commandsOf)
        .map((line) => splitLine(line).words),
    );
    const shown = await namesOf(
      seen
        .filter((page) => routeOf(page) === path)
        .flatMap(shownOn)
        .flatMap(([program, ...words]) =>
          program === "keelson" && !words[0]!.startsWith("--") ? [words] : [],
        ),
    );
    if (listed.length > 0 && !shown.some((name) => listed.includes(name))) lacking.push(path);
  }
  expect(lacking.sort()).toEqual(withoutCommand);
});

test("read-only commands work as pasted", async () => {
  const endpoints = new Set([secure.url, root.base]);
  const lines = new Map(
    seen
      .flatMap(shownOn)
      .filter((words) => words[0] === "keelson" && endpoints.has(words[words.indexOf("--endpoints") + 1]!))
      .map(([, ...words]) => [words.join(" "), words]),
  );
  const faults: string[] = [];
  const ran = new Set<string>();
  for (const [text, [name, ...words]] of lines) {
    // The history of this member is too short for the example of the Restore page, and its file is a placeholder.
    if (!readsOnly.test(text) || /min ago|--file snapshot\.db/.test(text)) continue;
    const { code, error } = await runCaptured(
      `keelson ${name}`,
      await loadCommand(name as CommandName),
      words,
    );
    ran.add(await parsedName([name!, ...words]));
    const isVerdict = ["status", "doctor"].includes(name!) && error === "";
    if (code !== 0 && !isVerdict) faults.push(`${text}: ${code} ${error}`);
  }
  expect(faults).toEqual([]);
  expect([...ran]).toEqual(expect.arrayContaining(["status", "ctl get", "ctl lock", "job wait", "restore"]));
});
