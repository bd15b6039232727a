/** Import and export through REST and through `keelson import` and `keelson export`, at a follower. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { loadCommand } from "../../src/command/commands";
import { runCaptured } from "../../src/command/framework/test-support";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { AuditLog } from "../../src/service/audit/audit-log";
import { GrpcClient } from "../tools/grpc-client";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { at, RestHarness } from "./harness";

const folder = scratchDir("import");
let members: RestHarness[];
let follower: RestHarness;

beforeAll(async () => {
  members = await RestHarness.startCluster(2);
  await until(
    "a write succeeds",
    async () => (await members[0]!.ask("PUT", "/kv/ready", { body: "1" })).status < 300,
  );
  follower = members.find(({ server: { member } }) => member.view.leader !== member.id)!;
});
afterAll(() => Promise.all(members.map((member) => member.stop())));

async function keelson(name: "import" | "export", words: readonly string[], url = follower.url) {
  return runCaptured(`keelson ${name}`, await loadCommand(name), [`--endpoints=${url}`, ...words]);
}

function saved(name: string, content: string | Uint8Array): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

const put = (key: string, body: string) => follower.ask("PUT", `/kv/${key}`, { body });

async function stored(prefix: string): Promise<string[]> {
  const { keys } = (await follower.ask("GET", `/keys?prefix=${prefix}`)).json as {
    keys: Record<string, string>[];
  };
  return keys.map(({ key, key64, value, value64 }) => `${key ?? key64}=${value ?? value64}`);
}

test("the preview names the format and shows values; writing requires --yes, and overwriting --overwrite", async () => {
  await put("web/db/host", "old");
  await put("web/db/port", "5432");
  const words = [
    saved("web.yaml", 'db:\n  host: new\n  port: 5432\ncolor: #ff0000\nbell: "\\a\\x9b"\n'),
    "--prefix=web/",
  ];
  expect(await keelson("import", [...words, "--dry-run"])).toEqual({
    code: 0,
    out: `Format: YAML (UTF-8), 4 keys

ACTION  KEY          VALUE
skip    web/db/host  "new"
add     web/color    ""
add     web/bell     "\\u0007⟨U+009B⟩"

Added: 2, changed: 1 (skipped without --overwrite), unchanged: 1
Dry run: 2 keys would be written.
`,
    error: expect.stringContaining("Warning: Line 4: the text after #"),
  });
  expect(await stored("web/")).toEqual(["web/db/host=old", "web/db/port=5432"]);
  expect((await keelson("import", [...words, "--yes"])).out).toMatch(
    /unchanged: 1\nImported 2 keys \(revision \d+\)\.\n$/,
  );
  expect(await stored("web/db/host")).toEqual(["web/db/host=old"]);
  const { out } = await keelson("import", [...words, "--yes", "--overwrite", "-w", "json"]);
  expect(JSON.parse(out)).toMatchObject({
    format: "yaml",
    changed: 1,
    unchanged: 3,
    written: 1,
    conflicts: 0,
    preview: [],
  });
  expect(await stored("web/db/host")).toEqual(["web/db/host=new"]);
});

test("the preview warns if an overwrite removes a lease", async () => {
  const lease = at((await follower.ask("POST", "/leases", { body: { ttl: 600 } })).json, "id");
  await put(`leased/a?lease=${lease}`, "old");
  const words = [saved("leased.yaml", "leased/a: new\n"), "--dry-run"];
  expect((await keelson("import", words)).error).toBe("");
  expect((await keelson("import", [...words, "--overwrite"])).error).toContain(
    "Warning: Overwriting removes the lease of 1 key",
  );
});

test("piped input is imported only with --yes", async () => {
  const run = (...flags: string[]) =>
    Bun.spawn([...keelsonCommand(), "import", "-", `--endpoints=${follower.url}`, ...flags], {
      stdin: Buffer.from("PIPED=1\r\n"),
      stdout: "ignore",
      stderr: "ignore",
    }).exited;
  expect([await run(), await stored("PIPED")]).toEqual([2, []]);
  expect([await run("--yes"), await stored("PIPED")]).toEqual([0, ["PIPED=1"]]);
});

test("a key that was modified after the preview is not overwritten", async () => {
  const body = "race/a: mine\nrace/b: mine\n";
  const revision = at((await follower.ask("POST", "/import?dryRun", { body })).json, "revision");
  await put("race/a", "theirs");
  const started = await follower.ask("POST", `/import?overwrite&unchangedSince=${revision}`, { body });
  expect([started.status, at(started.json, "conflicts")]).toEqual([202, "1"]);
  const job = `/jobs/${at(started.json, "job")}`;
  await until("the job is done", async () => at((await follower.ask("GET", job)).json, "state") === "done");
  expect(await stored("race/")).toEqual(["race/a=theirs", "race/b=mine"]);
});

test.each(["", "&overwrite"])(
  "a key that was deleted or added after the preview is a conflict (%p)",
  async (more) => {
    const path = `/import?prefix=late${more.length}/${more}`;
    const [prefix, body] = [`late${more.length}/`, "deleted: same\nadded: mine\n"];
    await put(`${prefix}deleted`, "same");
    const revision = at((await follower.ask("POST", `${path}&dryRun`, { body })).json, "revision");
    await follower.ask("DELETE", `/kv/${prefix}deleted`);
    await put(`${prefix}added`, "theirs");
    const confirm = () => follower.ask("POST", `${path}&unchangedSince=${revision}`, { body });
    expect(await confirm()).toMatchObject({ status: 200, json: { conflicts: 2, skipped: 0 } });
    await follower.ask("POST", "/maintenance/compact");
    expect((await confirm()).status).toBe(410);
    expect(await stored(prefix)).toEqual([`${prefix}added=theirs`]);
  },
);

test("an export has the media type of its format, unless the client asks for a plain file", async () => {
  const get = (accept: string) => follower.ask("GET", "/export?prefix=ready", { headers: { accept } });
  const [usual, file] = [await get("*/*"), await get("application/octet-stream")];
  expect(usual.headers["content-type"]).toBe("application/x-ndjson");
  expect([file.headers["content-type"], file.text]).toEqual(["application/octet-stream", usual.text]);
});

test.each(["ndjson", "json", "yaml"])("a %s export imports again unchanged", async (format) => {
  const prefix = `${format}/`;
  await put(`${prefix}text`, "\ufeffone\r\n  two #\n");
  await put(`${prefix}lines`, "one\ntwo\n");
  await put(`${prefix}empty`, "");
  await follower.ask("PUT", `/kv/${prefix}%ff%00`, { body: Uint8Array.of(0, 255, 10) });
  const before = await stored(prefix);
  expect(before).toHaveLength(4);
  const path = join(folder, `keys.${format}`);
  const { revision } = JSON.parse((await keelson("export", [prefix, "-o", path, "-w", "json"])).out);
  expect(statSync(path).mode & 0o777).toBe(0o600);
  await follower.ask("DELETE", `/keys?prefix=${prefix}`);
  expect((await keelson("export", [prefix, `--at=${revision}`, `--format=${format}`])).out).toBe(
    readFileSync(path, "utf8"),
  );
  expect(await keelson("import", [path, "--yes"])).toMatchObject({ code: 0, error: "" });
  expect(await stored(prefix)).toEqual(before);
  await keelson("export", ["nothing/", "-o", path]);
  expect(await keelson("import", [path])).toEqual({
    code: 0,
    out: expect.stringContaining("0 keys"),
    error: "",
  });
});

test("a prefix may have bytes that are not UTF-8", async () => {
  // This is how a command receives the byte 0xff.
  const prefix = "binary/\udcff/";
  const imported = await keelson("import", [saved("one.env", "a=1"), "--prefix", prefix, "--yes"]);
  expect(imported).toMatchObject({ code: 0, error: "" });
  expect((await follower.ask("GET", "/kv/binary/%ff/a")).text).toBe("1");
  for (const search of [[], ["--find", "a"]])
    expect((await keelson("export", [prefix, "--format=yaml", ...search])).out).toContain("export: 1 keys");
});

test("invalid input is explained and changes nothing", async () => {
  for (const [words, code, text] of [
    [
      [saved("bad.env", "bad/a=1\nbad/a=2\n")],
      1,
      /Line 2: duplicate key .* read as a \.env file\. Supported formats/,
    ],
    [
      [saved("large.json", JSON.stringify({ "bad/a": "1", "bad/b": "x".repeat(2e6) }))],
      1,
      /--max-request-bytes/,
    ],
    [[saved("huge", Buffer.alloc(32 * 1024 ** 2 + 1))], 2, /larger than 32 MiB/],
    [[join(folder, "missing")], 2, /cannot read \S+: no such file or directory$/m],
    [[join(folder, "bad.env"), "--format=csv"], 2, /json-map/],
  ] as const)
    expect(await keelson("import", [...words, "--yes"])).toEqual({
      code,
      out: "",
      error: expect.stringMatching(text),
    });
  expect((await follower.ask("POST", "/import", { body: Buffer.alloc(32 * 1024 ** 2 + 1) })).status).toBe(
    413,
  );
  expect(await stored("bad/")).toEqual([]);
  expect(await keelson("export", ["-o", folder])).toMatchObject({
    code: 2,
    error: expect.stringContaining("not a regular file"),
  });
});

test("a preview reports an exceeded quota, and the writes are rejected before the first batch", async () => {
  const file = saved("many.env", Array.from({ length: 70 }, (_, index) => `k${index}=1`).join("\n"));
  await follower.ask("PUT", "/quotas?prefix=full/", { body: { keys: 69 } });
  const reason = 'quota exceeded: keys of prefix "full/" (limit 69, usage 0, requested 70)';
  for (const flag of ["--dry-run", "--yes"])
    expect(await keelson("import", [file, "--prefix=full/", flag])).toMatchObject({
      code: 1,
      error: expect.stringContaining(reason),
    });
  expect((await keelson("import", [file, "--prefix=many/", "--yes"])).code).toBe(0);
  const copy = await follower.ask("POST", "/keys/copy", {
    body: { prefix: "many/", to: "full/", dryRun: true },
  });
  expect(at(copy.json, "rejection")).toEndWith(reason);
  expect(await stored("full/")).toEqual([]);
});

test("an import writes no further batches once its command has been killed", async () => {
  const file = saved("killed.env", Array.from({ length: 200 }, (_, index) => `k${index}=1`).join("\n"));
  const words = ["import", file, "--prefix=killed/", "--yes", `--endpoints=${follower.url}`];
  const { member } = follower.server;
  const write = member.write.bind(member);
  // The first batch takes as long as on a disk that hangs.
  const spy = spyOn(member, "write").mockImplementationOnce((async (operation, kind, author) => {
    command.kill("SIGKILL");
    await command.exited;
    await Bun.sleep(3_000);
    return write(operation, kind, author);
  }) as typeof write);
  const command = Bun.spawn([...keelsonCommand(), ...words], { stdout: "ignore" });
  await until("the first batch is written", async () => (await stored("killed/")).length > 0);
  await Bun.sleep(500);
  spy.mockRestore();
  expect(await stored("killed/")).toHaveLength(64);
  await follower.ask("DELETE", `/jobs/${at((await follower.ask("GET", "/jobs")).json, "jobs", 0, "id")}`);
});

test.each(["breaks off", "stalls"])("an export that %s fails and leaves no file", async (fault) => {
  const server = createServer(({ url }, response) => {
    if (url!.includes("countOnly")) response.end('{"revision":"5","count":"2"}');
    else response.write('{"key":"a","value":"1"}\n', () => fault === "breaks off" && response.destroy());
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const target = scratchDir("export");
  const words = ["-o", join(target, "keys"), "--command-timeout=2s"];
  const ended = await keelson("export", words, `http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  server.close();
  expect([ended, readdirSync(target)]).toEqual([
    { code: 1, out: "", error: expect.stringContaining("did not complete") },
    [],
  ]);
});

test("users import and export only their own keys, follow only their own jobs, and are audited", async () => {
  using recorded = spyOn(AuditLog.prototype, "record");
  const server = await RestHarness.start(["--bcrypt-cost=4"]);
  const client = new GrpcClient(server.url);
  await enableUsers(client, { editor: [Type.READWRITE, "apps/"], reader: [Type.READ, "apps/"] });
  client.close();
  const as = (user: string, name: "import" | "export", ...words: string[]) =>
    keelson(name, [`--user=${user}:${passwordOf(user)}`, ...words], server.url);
  const denied = { code: 1, out: "", error: expect.stringContaining("permission") };
  try {
    const file = saved("apps.env", "PASSWORD=classified\n");
    expect(await as("reader", "import", file, "--prefix=apps/", "--yes")).toEqual(denied);
    expect(await as("editor", "import", file, "--prefix=other/", "--dry-run")).toEqual(denied);
    const { job, written } = JSON.parse(
      (await as("editor", "import", file, "--prefix=apps/", "-y", "-wjson")).out,
    );
    expect(written).toBe(1);
    for (const method of ["GET", "DELETE"]) {
      const headers = { authorization: `Basic ${btoa(`reader:${passwordOf("reader")}`)}` };
      expect((await fetch(`${server.url}/api/v1/jobs/${job}`, { method, headers })).status).toBe(403);
    }
    expect((await as("reader", "export", "apps/")).out).toContain("classified");
    expect(await as("reader", "export")).toEqual(denied);
    expect((await as("root", "import", file, "--prefix=/registry/secrets/a/", "--dry-run")).out).toContain(
      "(secret, hidden)",
    );
  } finally {
    await server.stop();
  }
  const events = recorded.mock.calls
    .map(
      ([{ caller }, { action, detail, error }]) =>
        `${caller.user} ${action} ${error ? "failed" : "ok"} ${detail}`,
    )
    .join("\n");
  expect(events).toContain("editor POST /api/v1/import ok name=apps.env&prefix=apps%2F");
  expect(events).toContain("reader POST /api/v1/import failed");
  expect(events).toContain("reader GET /api/v1/export ok");
  expect(events).not.toContain("classified");
});

test("one user's unfinished uploads do not block the imports of another", async () => {
  const server = await RestHarness.start(["--bcrypt-cost=4"]);
  const client = new GrpcClient(server.url);
  await enableUsers(client, { editor: [Type.READWRITE, "apps/"] });
  client.close();
  const url = `${server.url}/api/v1/import?dryRun=true`;
  const login = (user: string) => ({ authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` });
  const send = async (user: string) =>
    (await fetch(url, { method: "POST", headers: login(user), body: "apps/a: 1\n" })).status;
  expect(await send("editor")).toBe(200);
  let disconnected = 0;
  // Without a length, each reserves the memory of the largest file. Together they exceed any member's budget.
  const uploads = Array.from({ length: 30 }, () =>
    request(url, { method: "POST", headers: login("editor"), agent: false }).on(
      "error",
      () => disconnected++,
    ),
  );
  try {
    await Promise.all(uploads.map((upload) => new Promise((sent) => upload.write("apps/a: 1\n", sent))));
    expect(await send("root")).toBe(200);
    await until("the uploads that hold memory are disconnected", () => disconnected > 0);
    // Clients take turns, so root has not waited for all of them.
    expect(disconnected).toBeLessThan(uploads.length / 2);
    for (const upload of uploads) upload.destroy();
    expect(await send("editor")).toBe(200);
  } finally {
    for (const upload of uploads) upload.destroy();
    await server.stop();
  }
});
