/** The commands of `keelson ctl` that list, copy, undo and delete many keys, and that list leases and locks. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { GrpcClient } from "../../src/client/grpc-client";
import { scratchDir, type Server, startEtcd, startKeelson } from "../tools/server";
import { programFolder, shell } from "./programs";

const executable = join(programFolder(), "keelson");
const functions = `exec 2>&1; k() { keelson ctl "$@" || echo "exit $?"; }; q() { keelson ctl "$@" >/dev/null; }`;
const runOn = async ({ url }: Server, script: string) =>
  (await shell(`${functions}\n${script}`, { KEELSON_ENDPOINTS: url })).out;

async function put({ url }: Server, pairs: Record<string, string>): Promise<bigint> {
  const client = new GrpcClient({ endpoints: [url] });
  const success = Object.entries(pairs).map(([key, value]) => ({
    request: { case: "requestPut" as const, value: { key: Buffer.from(key), value: Buffer.from(value) } },
  }));
  const { header } = await client.call("txn", { success });
  client.close();
  return header!.revision;
}

describe.each(["keelson", "etcd"])("on %s", (kind) => {
  let server: Server;
  const run = (script: string) => runOn(server, script);
  beforeAll(async () => void (server = await (kind === "etcd" ? startEtcd() : startKeelson({ executable }))));
  afterAll(() => server.kill());

  test("ls expands single levels, counts levels beyond one page, searches and sorts", async () => {
    const pods = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`/registry/pods/${at}`, "x"]));
    await put(server, {
      ...pods,
      "/registry/a": "Blue\nsky",
      "/registry/secrets/b": "hunter2 is blue",
      "/registry/z": "",
    });
    expect(await run("k ls; k ls --limit 1")).toBe(
      "/registry/a\n/registry/pods/\n/registry/secrets/\n/registry/z\n/registry/a\n",
    );
    expect(JSON.parse(await run("k ls /registry/ -w json"))).toMatchObject({
      prefixes: [{ prefix: btoa("/registry/pods/"), count: 100 }, { count: 1 }],
      keys: [{ key: btoa("/registry/a") }, { key: btoa("/registry/z") }],
    });
    const table = await run("k ls --find blue --values --sort size -w table");
    expect(table).toMatch(/secrets\/b .*Secret, hidden[^]*registry\/a .*Blue sky/);
    expect(table).not.toContain("hunter2");
    expect(await run("k ls --rev 1; k ls --values; k ls --sort name")).toMatch(
      /^Error: .*require --find\nexit 128\nError: .*"name"/,
    );
  });

  test("copy keeps existing keys unless told otherwise", async () => {
    await put(server, { "c/a": "1", "c/b": "2", "d/b": "old" });
    expect(await run("k copy --prefix c/ d/; k copy --prefix c/ d/ --overwrite --dry-run")).toMatch(
      /already exists.*\nexit 1\nadd "d\/a"\nchange "d\/b"\nDry run/,
    );
    expect(await run("k copy --prefix c/ d/ --skip-existing; k get --prefix d/ --print-value-only")).toMatch(
      /^Copied 1 key at .*\nSkipped 1 existing key\n1\nold\n$/,
    );
    expect(await run("q rename --prefix c/ e/ --find 2 --values; k ls c/; k ls e/")).toBe("c/a\ne/b\n");
  });

  test("del --find asks first, and a blank search or a dry run deletes nothing", async () => {
    await put(server, { "x/old-1": "1", "x/old-2": "2", "x/kept": "3" });
    const refused =
      await run(String.raw`k del --prefix x/ --find old; k del --prefix x/ --find '' -y; k del x/kept --dry-run
      printf '\ndel --prefix x/ --dry-run\n\n\n' | k txn`);
    expect(refused).toMatch(
      /^delete "x\/old-1"\n.*\n.*--yes.*\nexit 2\n.*at least one word.*\nexit 128\ndelete "x\/kept"\nDry run.*\n.*invalid txn/,
    );
    expect(await run("k del --prefix x/ --find old --yes; k ls x/")).toBe("2\nx/kept\n");
  });

  test("restore --prefix undoes changes, but not later ones", async () => {
    const from = await put(server, { "u/changed": "1", "u/gone": "1", "u/later": "1" });
    await run("q del u/gone");
    const to = await put(server, { "u/changed": "2", "u/new": "1", "u/later": "2" });
    await put(server, { "u/later": "3" });
    const restore = `k restore --prefix u/ --rev ${from}..${to}`;
    expect(await run(`${restore}; k history u/later --rev ${to} | cut -d, -f5`)).toMatch(
      /only to prefix u\/;.*\n.* will be deleted\.\n.* are excluded\.\n.*--keep-added.*\n.*--yes.*\nexit 2\n "2"\n "1"\n$/,
    );
    expect(await run(`${restore} --yes; k get --prefix u/`)).toMatch(
      /^Skipping 1 key modified .*\nRestored 3 keys .*\nError: 1 key .*\nexit 3\nu\/changed\n1\nu\/gone\n1\nu\/later\n3\n$/,
    );
  });
});

describe("with an admin token", () => {
  const token = join(scratchDir("token"), "token");
  const secret = "a-token-for-this-test";
  let server: Server;
  const run = (script: string) => runOn(server, script.replaceAll("TOKEN", `--token-file ${token}`));
  const rest = (method: string, path: string) =>
    fetch(`${server.url}/api/v1${path}`, { method, headers: { authorization: `Bearer ${secret}` } });
  beforeAll(async () => {
    await Bun.write(token, secret);
    server = await startKeelson({ executable, flags: [`--admin-token-file=${token}`] });
  });
  afterAll(() => server.kill());

  test("diff and restore read a compacted moment, and restore and del --find respect a protected prefix", async () => {
    await put(server, { "m/a": "1", "m/b": "1" });
    await rest("PUT", "/moments/start");
    await put(server, { "m/a": "2", "m/b": "2" });
    await run(`q compaction ${await put(server, { "m/c": "1" })} --physical`);
    expect(await run("k diff --rev start m/")).toMatch(/--token-file.*\nexit 1\n$/);
    expect(await run("k diff --rev start m/ --keys-only TOKEN")).toMatch(
      /^Using .*\nchanged m\/a\nchanged m\/b\nadded m\/c\n$/,
    );
    expect(await run("k restore m/a --rev start TOKEN; k restore --prefix m/ --rev start -y TOKEN")).toMatch(
      /Restored "m\/a"[^]*Restored 2 keys/,
    );
    await rest("PUT", "/protected/m/");
    expect(
      await run("k del --prefix m/ --find a -y; k del --prefix m/ --find a -y --confirm m/; k ls"),
    ).toMatch(/--confirm m\/\nexit 1\n1\nm\/b\n$/);
    const restore = `k restore --prefix m/ --rev ${(await put(server, { "m/added": "1" })) - 1n} -y`;
    expect(await run(`${restore}; ${restore} --confirm m/; k ls`)).toMatch(
      /--confirm m\/\nexit 1\nRestored 1 key .*\nm\/b\n$/,
    );
  });

  test("leases and locks are listed with their details", async () => {
    const out = await run(
      "k lock --ttl 600 deploy -- keelson ctl lock --list TOKEN; k lease list --find nothing TOKEN; k lease list --detail TOKEN",
    );
    expect(out).toMatch(/^deploy, lock, (\w{16}), \d+, 0, \n\1, \d+ min(?: \d+ s)?, 10 min, 0, \n$/);
  });

  test("watch --only drops the other events", async () => {
    const from = await put(server, { w: "1" });
    expect(await run(`q del w; k watch w --rev ${from} --only delete -- false | head -2`)).toMatch(
      /^DELETE\nw\n/m,
    );
  });

  test("edit warns about invalid JSON, and on a terminal offers to edit again", async () => {
    await put(server, { json: '{"a": 1}' });
    const editor = `printf 'if [ -e once ]; then echo "[2]"; else touch once; echo "[2,,]"; fi > "$1"' > editor; export EDITOR='sh editor'`;
    const answered = (answer: string) =>
      run(
        `${editor}; echo ${answer} | script -qec 'keelson ctl edit json' /dev/null; k get json --print-value-only`,
      );
    expect(await answered("c")).toMatch(
      /no longer valid JSON: line 1, column 4[^]*canceled[^]*\{"a": 1\}\n$/,
    );
    expect(await answered("e")).toMatch(/Saved[^]*\[2\]\n$/);
    expect(await run(`${editor}; k edit json; k get json --print-value-only`)).toMatch(
      /^Warning: .*JSON.*\nSaved.*\n\[2,,\]\n$/,
    );
  });
});
