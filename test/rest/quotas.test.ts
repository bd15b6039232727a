/** Quotas through REST, `keelson quota` and `keelson apply`, on a follower of three members. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { loadCommand } from "../../src/command/commands";
import { answerFor } from "../../src/command/completion/complete";
import { runCaptured } from "../../src/command/framework/test-support";
import { freePorts, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { at, RestHarness } from "./harness";

let members: RestHarness[];
let follower: RestHarness;
const file = join(scratchDir("quotas"), "setup.yaml");

beforeAll(async () => {
  members = await RestHarness.startCluster(3);
  await until(
    "quotas can be set",
    async () => (await set(members[0]!, "user=a", { watches: 1 })).status < 300,
  );
  await apply("quotas: []", "--prune");
  follower = members.find(({ server }) => !server.member.view.isLeader)!;
});
afterEach(() => apply("quotas: []", "--prune"));
afterAll(() => Promise.all(members.map((member) => member.stop())));

const set = (member: RestHarness, query: string, body: object) =>
  member.ask("PUT", `/quotas?${query}`, { body });
const put = (key: string, body = "") => follower.ask("PUT", `/kv/${key}`, { body });
const listed = async () => ((await follower.ask("GET", "/quotas")).json as { quotas: unknown[] }).quotas;

async function quota(line: string, endpoints = follower.url) {
  return runCaptured("keelson quota", await loadCommand("quota"), [
    ...line.split(" "),
    `--endpoints=${endpoints}`,
  ]);
}

async function apply(yaml: string, ...flags: string[]) {
  writeFileSync(file, yaml);
  const words = ["-f", file, `--endpoints=${members[0]!.url}`, ...flags];
  return runCaptured("keelson apply", await loadCommand("apply"), words);
}

test("PUT replaces or merges, also for a binary prefix, and DELETE removes", async () => {
  expect((await set(follower, "prefix64=_wA", { bytes: "2GiB", keys: 5 })).status).toBe(201);
  const merged = await set(follower, "prefix64=_wA&merge", { keys: null, watches: 3 });
  expect([merged.status, at(merged.json, "limits")]).toEqual([200, '{"bytes":2147483648,"watches":3}']);
  expect(at((await set(follower, "prefix64=_wA", { leases: 1 })).json, "limits")).toBe('{"leases":1}');
  expect(await listed()).toMatchObject([{ prefix64: "_wA", state: "ok" }]);
  for (const status of [204, 404])
    expect((await follower.ask("DELETE", "/quotas?prefix64=_wA")).status).toBe(status);
});

test.each([
  ["prefix=a", { bytes: "500 megs" }, '"bytes" must be a size'],
  ["prefix=a", { bytes: true }, "/bytes"],
  ["prefix=a", { byte: 1 }, "/byte"],
  ["prefix=a", { keys: -1 }, '"keys" must be a non-negative integer'],
  ["prefix=a", {}, "requires at least one limit"],
  ["user=a", { bytes: 1 }, '"bytes" applies only to a prefix'],
  ["prefix=a&user=a", { watches: 1 }, "exactly one of"],
  ["prefix=", { watches: 1 }, "with a non-empty value"],
])("PUT /quotas?%s with %j is refused", async (query, body, text) => {
  const { status, json } = await set(follower, query, body);
  expect([status, at(json, "detail"), await listed()]).toEqual([400, expect.stringContaining(text), []]);
});

test("a follower reports the refusal of each nested quota, and one below the usage deletes nothing", async () => {
  await put("n/a/1", "12345");
  expect(await quota("set --prefix n/a/ --bytes 4")).toMatchObject({
    code: 0,
    error: expect.stringContaining("usage already exceeds the limit"),
  });
  await quota("set --prefix n/ --keys 2");
  const refusal = async (key: string) => at((await put(key)).json, "quota");
  expect(await refusal("n/a/2")).toBe('{"prefix":"n/a/","limit":"bytes","max":4,"usage":10,"requested":5}');
  await put("n/b");
  expect(await refusal("n/c")).toBe('{"prefix":"n/","limit":"keys","max":2,"usage":2,"requested":1}');
  expect((await follower.ask("GET", "/kv/n/a/1")).text).toBe("12345");
  expect((await follower.ask("DELETE", "/kv/n/a/1")).status).toBeLessThan(300);
});

test("the command merges limits, lists them, and skips an endpoint that is down", async () => {
  const down = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  await put("c/1", "x".repeat(1_497));
  await quota("set --prefix c/ --bytes 500kB --keys 9", `${down},${follower.url}`);
  await quota("set --prefix c/ --keys none --write-bytes-per-second 1MiB");
  await quota("set --for-user a&b --weight 2 --warn-only");
  expect((await quota("list")).out.split("\n").map((line) => line.split(/ {2,}/))).toEqual([
    ["QUOTA", "LIMIT", "USAGE", "USED", "STATE", "OVER LIMIT"],
    ["prefix c/", "bytes", "1.5 kB of 500 kB", "< 1 %", "ok", "0"],
    ["prefix c/", "written bytes per second", "0 B of 1 MiB", "0 %"],
    ["user a&b", "weight", "2", "ok (warn only)", "0"],
    [""],
  ]);
  expect(JSON.parse((await quota("list -w json")).out).quotas).toEqual(await listed());
  expect((await quota("remove --for-user a&b")).out).toBe('Removed the quota on user "a&b".\n');
  expect(await quota("remove --for-user a&b")).toMatchObject({
    code: 1,
    error: expect.stringContaining("has no quota"),
  });
  expect(await quota("remove --prefix c/", down)).toMatchObject({
    code: 1,
    error: expect.not.stringContaining("may have"),
  });
  const before = ["quota", "set", `--endpoints=${follower.url}`, "--prefix"];
  expect(await answerFor("keelson", before, "c")).toMatchObject([{ word: "c/" }]);
});

test("apply previews, sets exactly the listed limits, and prunes", async () => {
  await set(follower, "prefix=%C3%A9/", { bytes: 1, keys: 1 });
  await set(follower, "user=old", { watches: 1 });
  const yaml = "quotas:\n- {prefix: é/, bytes: 500MB}\n- {user: web, weight: 0.5, warnOnly: true}";
  const before = await listed();
  expect((await apply(yaml, "--prune", "--dry-run")).out).toBe(`- user quota "old"
~ prefix quota "é/"
    ~ bytes: 1B -> 500MB
    - keys: 1
+ user quota "web"
    + weight: 0.5
    + warnOnly: true
Dry run: 3 changes not applied.
`);
  expect(await listed()).toEqual(before);
  expect((await apply(yaml)).out).toContain('(use --prune to delete): user quota "old"');
  await apply(yaml, "--prune");
  expect(await listed()).toMatchObject([{ prefix: "é/", limits: { bytes: 5e8 } }, { user: "web" }]);
  expect((await apply(yaml)).out).toBe("No changes.\n");
});

test.each([
  ["{prefix: b, bytes: 5M}", ":3: quotas[1].bytes: must be a size"],
  ["{user: b, keys: 5}", "quotas[1].keys: applies only to a prefix"],
  ["{prefix: b, byte: 5}", 'did you mean "bytes"'],
  ["{prefix: b, user: b, watches: 1}", 'both "prefix" and "user"'],
  ["{watches: 1}", 'add "prefix" or "user"'],
  ["{prefix: b}", "requires at least one limit"],
  ["{prefix: a, keys: 2}", "duplicates quotas[0]"],
])("apply refuses %s, and changes nothing", async (item, text) => {
  const { code, error } = await apply(`quotas:\n- {prefix: a, keys: 1}\n- ${item}`);
  expect([code, error, await listed()]).toEqual([2, expect.stringContaining(text), []]);
});
