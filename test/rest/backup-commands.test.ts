/** `keelson backup`, `keelson restore` and the commands for stored snapshots, on a member with TLS, users and encryption. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Runner } from "../../src/backup/runner";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { refuse } from "../../src/base/errors";
import { TestCa } from "../../src/transport/tls/test-support";
import { newerKeysText } from "../../src/service/restore/wording";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { runCommand } from "./commands";
import { at, RestHarness } from "./harness";

const folder = scratchDir("backup-commands");
const destination = join(folder, "backups");
const authority = new TestCa(folder);
const identity = generateIdentity();
const [keyFile, masterKeyFile] = [join(folder, "key.txt"), join(folder, "master.key")];
const headers = { authorization: `Basic ${btoa("root:secret")}` };
let member: RestHarness;

beforeAll(async () => {
  writeFileSync(keyFile, identity.text, { mode: 0o600 });
  writeFileSync(masterKeyFile, randomBytes(32).toString("base64"), { mode: 0o600 });
  const files = authority.issue("m1");
  member = await RestHarness.start([
    "--name=m1",
    "--listen-client-urls=https://127.0.0.1:0",
    `--cert-file=${files.certFile}`,
    `--key-file=${files.keyFile}`,
    `--encryption-key-file=${masterKeyFile}`,
    "--bcrypt-cost=4",
  ]);
  for (const name of ["root", "alice"])
    await ask("POST", "/users", { name, password: "secret", roles: name === "root" ? [name] : [] }, {});
  await ask("POST", "/auth/enable", undefined, {});
});
afterAll(() => member.stop());

async function ask(method: string, path: string, body?: unknown, sent: Record<string, string> = headers) {
  const isRaw = typeof body === "string" || body instanceof Uint8Array;
  const response = await fetch(`${member.url}/api/v1${path}`, {
    method,
    headers: { ...sent, ...(!isRaw && { "content-type": "application/json" }) },
    body: isRaw ? (body as string | Uint8Array<ArrayBuffer>) : (JSON.stringify(body) ?? null),
    tls: { ca: authority.certificate },
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
  return JSON.parse(text || "null") as unknown;
}

function keelson(line: string, ...more: string[]) {
  const [name = "", ...words] = line.split(" ");
  return runCommand(member.url, [
    name,
    ...words,
    `--cacert=${authority.caFile}`,
    ...(more.some((word) => word.startsWith("--user")) ? [] : ["--user=root:secret"]),
    ...more,
  ]);
}

async function ok(line: string, ...more: string[]): Promise<string> {
  const { code, out, error } = await keelson(line, ...more);
  // On a slow machine, a job takes long enough to print its progress.
  const others = error.replaceAll(/^\d+ %.*\n/gm, "");
  // No flag of this member names a destination.
  const unguarded = line.startsWith("backup schedule set") ? /^warning: After a total loss.*\n$/ : /^$/;
  expect([code, others]).toEqual([0, expect.stringMatching(unguarded)]);
  return out;
}

async function fails(line: string, ...more: string[]): Promise<string> {
  const { code, error } = await keelson(line, ...more);
  expect(code).toBe(1);
  return error;
}

/** Returns the revision after the writes. */
async function put(values: Readonly<Record<string, string>>): Promise<string> {
  for (const [key, value] of Object.entries(values)) await ask("PUT", `/kv/${encodeURI(key)}`, value);
  return String(member.server.member.state.revision);
}

async function values(prefix: string): Promise<Record<string, string>> {
  const { keys } = (await ask("GET", `/keys?prefix=${prefix}`)) as { keys: { key: string; value: string }[] };
  return Object.fromEntries(keys.map(({ key, value }) => [key, value]));
}

/** Times are recorded once per second. */
async function distinctTime(): Promise<string> {
  await Bun.sleep(1_050);
  const time = new Date().toISOString();
  await Bun.sleep(5);
  return time;
}

const compact = () => ask("POST", "/maintenance/compact", {});

test("a point in time is restored from retained history, without a backup", async () => {
  const old = { "app/a": "old", "app/b": "old", other: "old" };
  await put(old);
  const time = await distinctTime();
  await ask("DELETE", "/kv/app/b");
  const before = await put({ "app/a": "new", "app/\x1b": "new", other: "new" });
  expect(await ok(`restore --dry-run --prefix app/ --to-time ${time}`)).toContain(
    "ACTION     KEY\ndelete     app/\\x1b\noverwrite  app/a\nrecreate   app/b\n",
  );
  expect(await ok(`restore --to ${time} --only-key app/a --print-value`)).toBe("old");
  expect(String(member.server.member.state.revision)).toBe(before);

  await ok(`restore --to ${time} --only-key app/a --yes`);
  expect(await values("")).toEqual({ "app/a": "old", "app/\x1b": "new", other: "new" });
  await ok(`restore --to ${time} --prefix app/ --keep-added --yes`);
  expect(await values("")).toEqual({ ...old, "app/\x1b": "new", other: "new" });
  expect(JSON.parse(await ok(`restore --to-time ${time} --yes -w json`))).toMatchObject({
    origin: "history",
    result: { written: 1, deleted: 1 },
  });
  expect(await values("")).toEqual(old);
  expect(await ok(`restore --to-time ${time}`)).toContain("Nothing to restore");
  expect(await ask("GET", "/previews")).toEqual({ previews: [] });
});

test("every preview says what happens to newer keys, and which flag changes that", async () => {
  const revision = await put({ "n/a": "old" });
  await ask("PUT", "/moments/newer", { prefix: "n/" });
  const name = at(JSON.parse(await ok("snapshot take -w json")), "name");
  await put({ "n/a": "new", "n/added": "new" });
  const [deleted, kept] = [newerKeysText(false), newerKeysText(true)];
  const only = (scope: string) => `only to ${scope}; other keys are not changed.\n`;
  const keep = "\nTo keep them, pass --keep-added";
  for (const [line, text] of [
    [`restore --snapshot ${name}`, `\n\n${deleted}${keep}, which restores only keys.`],
    [`restore --snapshot ${name} --keys-only`, `\n\n${deleted}${keep}.`],
    [`restore --snapshot ${name} --keep-added`, `\n\n${kept}\nTo delete them, omit --keep-added.`],
    ["restore --to newer --only-key n/a", `${only("key n/a")}${kept}\nKeys are written`],
    ["restore --to newer --only-key n/added", only("key n/added") + deleted + keep],
    ["moment restore newer", only("prefix n/") + deleted + keep],
    [`ctl restore --rev ${revision} n/a`, only("key n/a") + kept],
    [`ctl restore --rev ${revision}.. n/a`, only("key n/a") + kept],
    [`ctl restore --rev ${revision}.. n/added`, only("key n/added") + deleted],
    [`ctl restore --rev ${revision}..${Number(revision) + 1} --prefix n/`, only("prefix n/") + kept],
    [`ctl restore --rev ${revision} --prefix n/`, `${only("prefix n/")}${deleted}\nTo keep newer keys`],
  ] as const)
    expect(await ok(`${line} --dry-run`)).toContain(text);
  await ok(`snapshot delete ${name} --yes`);
  await ask("DELETE", "/moments/newer");
});

test("the printed undo of a restore of keys leaves later writes alone", async () => {
  const revision = await put({ "undo/a": "old" });
  await put({ "undo/a": "mistake" });
  const printed = await ok(`restore --to-revision ${revision} --keep-added --yes`);
  expect(printed).toContain("This applies to all keys. To restore only some, pass --prefix.");
  await put({ "undo/later": "kept" });
  const [, undo] = /keelson (restore --undo .*)$/m.exec(printed)!;
  await ok(`${undo} --yes`);
  expect(await values("undo/")).toEqual({ "undo/a": "mistake", "undo/later": "kept" });
});

test("a moment is restored after compaction, and only within its prefix", async () => {
  await put({ "m/a": "old" });
  await ask("PUT", "/moments/before-deploy", { prefix: "m/" });
  await put({ "m/a": "new", "m/b": "new", other: "new" });
  await compact();
  expect(await fails("restore --to before-deploy --prefix other --yes")).toContain(
    "does not cover this prefix",
  );
  const { id, job } = (await ask("POST", "/previews", { at: "before-deploy" })) as {
    id: string;
    job: string;
  };
  await until("the preview is open", async () => at(await ask("GET", `/jobs/${job}`), "state") === "done");
  await expect(ask("POST", `/previews/${id}/copy`, { prefix: "", deleteAdded: true })).rejects.toThrow(
    "covers only",
  );
  await expect(ask("POST", `/previews/${id}/restore`, { withUsers: false })).rejects.toThrow(
    "cannot replace",
  );
  await ask("DELETE", `/previews/${id}`);
  expect(await ok("restore --to before-deploy --yes")).toMatch(
    /Restored prefix m\/: .*\n.*\n  keelson restore --undo \S+\n$/,
  );
  expect({ ...(await values("m/")), ...(await values("other")) }).toEqual({ "m/a": "old", other: "new" });
});

test("a protected prefix stops only a restore that would delete in it, and skipped keys change the exit code", async () => {
  await ask("PUT", "/protected/p/");
  const lease = at(await ask("POST", "/leases", { ttl: 600 }), "id");
  await ask("PUT", `/kv/p/lock?lease=${lease}`, "held");
  const revision = await put({ "p/a": "old" });
  await put({ "p/a": "new", "p/added": "new" });
  await ask("DELETE", `/leases/${lease}`);
  expect(await fails(`restore --to-revision ${revision} --yes`)).toContain('protected prefix "p/"');
  const dryRun = `restore --to-revision ${revision} --dry-run`;
  expect(await fails(dryRun)).toContain('protected prefix "p/"');
  expect(await ok(`${dryRun} --keep-added`)).toMatch(/Skipped: +1 of these keys[^]*\nskip +p\/lock\n/);
  expect(await ok(`${dryRun} --only-key p/lock`)).toContain("will not expire");
  const undo = await keelson(`ctl restore --prefix p/ --rev ${revision} --dry-run`);
  expect([undo.code === 0, undo.error]).toEqual([false, expect.stringContaining("protected")]);
  expect(await ask("POST", "/keys/undo", { prefix: "p/", from: revision, dryRun: true })).toMatchObject({
    confirm: "p/",
  });
  await ask("DELETE", "/kv/p/added");
  expect(await keelson(`restore --to-revision ${revision} --yes`)).toMatchObject({
    code: 3,
    out: expect.stringMatching(/^Partially restored: .*, 1 key skipped\.$/m),
    error:
      "keelson restore: skipped 1 key whose lease has expired; to restore one without a lease, use --only-key\n",
  });
  expect(await values("p/")).toEqual({ "p/a": "old" });
  expect(await keelson(`restore --to-revision ${revision} --only-key p/lock --yes`)).toMatchObject({
    code: 0,
    out: expect.stringMatching(/ restore --undo \S+\n$/),
    error: expect.stringContaining("will not expire"),
  });
});

test.each([
  ["restore --to-time 1d", "is older than the retained history. No backups are scheduled"],
  ["restore --to-time 2999-01-01", "is in the future"],
  ["restore --to-revision 2", "has been compacted"],
  ["restore --to-revision 999999", "does not exist yet"],
  ["restore --to missing", 'Moment "missing" not found'],
  ["restore --to before-deploy --with-users", "does not include users"],
  ["restore --undo 0123456789abcdef", "not found"],
  ["backup status", "no backups are scheduled"],
  ["backup now", "No backups are scheduled"],
  ["snapshot take --member m9", "not found"],
])("%s fails", async (line, text) => {
  expect(await fails(line)).toContain(text);
});

test.each([
  "restore --to before-deploy --yes",
  "backup status",
  "backup schedule off --yes",
  "snapshot take",
])("%s requires the root role", async (line) => {
  expect(await fails(line, "--user=alice:secret")).toContain("required role");
});

test("a stored snapshot is taken, downloaded, uploaded, restored, undone and deleted", async () => {
  // Larger than a request may be, so that the upload has to be streamed.
  for (let count = 0; count < 3; count++) await ask("PUT", `/kv/large/${count}`, randomBytes(900_000));
  await put({ "s/a": "old" });
  const name = at(JSON.parse(await ok("snapshot take --member m1 -w json")), "name");
  expect(await ok("snapshot list")).toContain(`${name}  m1`);
  expect(await ok(`snapshot verify --stored ${name}`)).toContain("is intact");
  const file = join(folder, "saved.age");
  await ok(`snapshot download ${name} ${file} --recipient ${identity.recipient}`);
  await put({ "s/a": "new" });
  const time = await distinctTime();
  expect(await fails(`restore --file ${file} --yes`)).toContain("--identity");
  expect(await fails(`restore --file ${keyFile} --yes`)).toContain("nothing was changed");
  const restored = JSON.parse(await ok(`restore --file ${file} --identity ${keyFile} --yes -w json`));
  expect(await values("s/")).toEqual({ "s/a": "old" });
  // The replaced store had another value at that time, so the restored history must not stand in for it.
  expect(await fails(`restore --to-time ${time} --dry-run`)).toContain("No backups are scheduled");

  const id = at(restored, "result", "restore");
  await ok(`restore --undo ${id} --yes`);
  expect(await values("s/")).toEqual({ "s/a": "new" });
  await ok(`restore --snapshot ${name} --prefix s/ --yes`);
  expect(await values("s/")).toEqual({ "s/a": "old" });
  {
    // A member that is cut off from the leader may not have the latest writes.
    const cutOff = () => Promise.reject(refuse("noLeader"));
    using _reads = spyOn(member.server.member, "linearizable").mockImplementation(cutOff);
    expect(await fails(`restore --snapshot ${name} --prefix s/ --yes`)).toContain("no leader");
    expect(await keelson(`restore --snapshot ${name} --prefix s/ --dry-run`)).toMatchObject({
      code: 0,
      error: expect.stringContaining("may be stale"),
    });
  }
  await ok(`restore --confirm ${id} --yes`);
  expect(await ok("restore --list")).toMatch(new RegExp(`${id} .* Discarded`));
  expect(await ok(`snapshot delete ${name} --dry-run`)).toStartWith("Would delete");
  await ok(`snapshot delete ${name} --yes`);
  expect(await ok("snapshot list")).toBe("No stored snapshots.\n");
  for (let count = 0; count < 3; count++) await ask("DELETE", `/kv/large/${count}`);
});

test("backups are scheduled, verified and restored to a compacted point in time", async () => {
  expect(await keelson("backup schedule set --when often --to /b")).toMatchObject({
    code: 2,
    error: expect.stringContaining("--when: "),
  });
  await ok(`backup schedule set --when daily --to ${destination} --recipient ${identity.recipient}`);
  expect(JSON.parse(await ok("backup schedule set --log-interval 1s --max-age 7d -w json"))).toMatchObject({
    when: "@daily",
    to: [destination],
    maxAge: "168h",
    recipients: [identity.recipient],
  });
  expect(await ok("backup schedule show")).toContain("After 7 d without");
  const [, name] = /^Stored backup (\S+) in/.exec(await ok("backup now"))!;
  expect(await ok("backup status")).toStartWith(`${destination}: Up to date\n`);
  expect(await ok("backup list")).toContain(name!);
  expect(await ok("backup verify")).toContain("pass --identity");
  expect(await ok(`backup verify --identity ${keyFile}`)).toStartWith("The latest state can be restored");

  await put({ "b/a": "old" });
  const time = await distinctTime();
  await put({ "b/a": "new" });
  await compact();
  expect(await fails("restore --to-time 1d --yes")).toContain("before the oldest backup");
  expect(await fails(`restore --to-revision 99999999999 --from ${destination}`)).toContain(
    "after the end of",
  );
  expect(await fails(`restore --to-time ${time} --yes`)).toContain("no identity was provided");
  const preview = await ok(`restore --to-time ${time} --identity ${keyFile} --dry-run`);
  const [, revision] = /^Source: .* \(revision (\d+)\)$/m.exec(preview)!;
  expect(await ok(`restore --to-revision ${revision} --identity ${keyFile} --dry-run`)).toContain(
    `${destination}, revision ${revision}\n`,
  );
  expect(await ok(`restore --to-time ${time} --identity ${keyFile} --yes`)).toContain(
    "keelson restore --confirm",
  );
  expect(await values("b/")).toEqual({ "b/a": "old" });
  await ok(`restore --backup ${name} --prefix b/ --identity ${keyFile} --yes`);
  expect(await values("b/")).toEqual({});
  expect(JSON.stringify(member.log)).not.toContain(readFileSync(keyFile, "utf8").split("\n")[2]!);
});

/** The first backup after a restore begins a new series. That makes a scheduled one due, which would become the newest. */
async function untilNoBackupIsDue(): Promise<void> {
  await ok("backup now");
  await until("the scheduled backup is taken", async () => {
    const status = await ask("GET", "/backups/status");
    return Date.parse(at(status, "destinations", 0, "dueAt")) > Date.now();
  });
}

test.each(["backup status", "backup list"])("%s notices that the newest backup was deleted", async (line) => {
  await ok("backup schedule set --log-interval off");
  await untilNoBackupIsDue();
  const [, name] = /^Stored backup (\S+) in/.exec(await ok("backup now"))!;
  expect(await ok("backup status --no-check")).toContain(`Newest backup:  ${name}`);
  for (const ending of ["db", "json"]) rmSync(join(destination, `${name}.${ending}`));
  await keelson(line);
  // The leader may already have taken a new backup.
  expect((await keelson("backup status --no-check")).out).not.toContain(`Newest backup:  ${name}`);
});

test("a check that fails without a record does not count as passed", async () => {
  await ok("backup now");
  using _check = spyOn(Runner.prototype, "check").mockImplementation(() => Promise.reject(refuse("noSpace")));
  const { code, out } = await keelson("backup status");
  expect([code, out.split("\n")[0]]).toEqual([1, `${destination}: Unknown`]);
});

test("the status fails as soon as the destination is gone", async () => {
  await ok("backup now");
  expect(readdirSync(destination)).not.toBeEmpty();
  // A file in the directory's place keeps the leader from taking a new backup right away.
  rmSync(destination, { recursive: true });
  writeFileSync(destination, "");
  const { code, out } = await keelson("backup status");
  expect([code, out.split("\n")[0]]).toEqual([1, `${destination}: Not restorable`]);
  expect(JSON.parse((await keelson("backup status --no-check -w json")).out)).toMatchObject({ ok: false });
  await ok("backup schedule off --yes");
  expect(await fails("backup schedule show")).toContain("no backups are scheduled");
});

test("--to accepts a comma-separated list, and keeps a comma within a name", async () => {
  const to = [scratchDir("first"), scratchDir("second,third")];
  const schedule = await ok(`backup schedule set --when daily --to ${to.join()} -w json`);
  expect(JSON.parse(schedule)).toMatchObject({ to });
});

test("a restore with users that ends the command's own access says how to check it", async () => {
  const name = at(JSON.parse(await ok("snapshot take -w json")), "name");
  await ask("POST", "/users", { name: "later", password: "secret", roles: ["root"] });
  expect(await fails(`restore --snapshot ${name} --with-users --yes`, "--user=later:secret")).toContain(
    "check with keelson restore --list. If it has succeeded, log in with a restored user and password",
  );
  expect(await ok("restore --list")).toContain("Retained");
});
