/** No way of restoring lets two clients hold one lock. `restore-keys.test.ts` has the other keys with leases. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { restoreKeepsLocksLevel } from "../../src/base/feature-level";
import { Visitor } from "../console/visitor";
import { startCluster } from "../tools/cluster";
import { ensureReleased } from "../tools/released";
import { RestoreClient } from "../tools/restores";
import { keelsonCommand, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

let server: Server;
let api: RestoreClient;
let prefix: string;
let histories = 0;
beforeAll(async () => void (server = await startKeelson({ flags: ["--unsafe-no-fsync"] })));
beforeEach(() => {
  api = new RestoreClient(server.url);
  prefix = `h${++histories}/`;
});
afterAll(() => server.stop());

async function run(line: string) {
  const child = Bun.spawn([...keelsonCommand(), ...line.split(" "), `--endpoints=${api.url}`], {
    stderr: "pipe",
  });
  const [out, error, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { out, error, code };
}

const grant = async () => (await api.ok<{ id: string }>("POST", "/leases", { ttl: 900 })).id;
const lockPath = (name: string) => `/locks/${encodeURIComponent(prefix + name)}`;
const acquire = (name: string) =>
  api.ok<{ lease: string; key: string }>("POST", lockPath(name), { ttl: 900 });
const release = (name: string, lease: string) => api.ok("DELETE", `${lockPath(name)}?lease=${lease}`);
const renews = async (lease: string) => (await api.send("POST", `/leases/${lease}/keepalive`)).ok;

async function mark(): Promise<{ revision: string; snapshot: string }> {
  const { revision } = await api.ok<{ revision: string }>("GET", "/status");
  return { revision, snapshot: String((await api.run("/snapshots"))["name"]) };
}
type Point = Awaited<ReturnType<typeof mark>>;

/** All that a client of a lock relies on. */
async function leasedKeys(): Promise<object[]> {
  const { keys } = await api.ok<{ keys: Record<string, string>[] }>("GET", `/keys?prefix=${prefix}`);
  return keys.flatMap(({ key, value, lease, createRevision }) =>
    lease ? { key, value, lease, createRevision } : [],
  );
}

/** Locks change hands in every way after the restore point, which also has a wrong value to fix. */
async function history() {
  await api.put({ [`${prefix}data`]: "good", [`${prefix}by-value?lease=${await grant()}`]: "first" });
  const [passed, released, expired, again] = [
    await acquire("passed"),
    await acquire("released"),
    await acquire("expired"),
    await acquire("again"),
  ];
  const point = await mark();
  await release("passed", passed.lease);
  await release("released", released.lease);
  await api.ok("DELETE", `/leases/${expired.lease}`);
  await release("again", again.lease);
  await api.ok("POST", lockPath("again"), { lease: again.lease });
  const holders = [again, await acquire("passed"), await acquire("expired"), await acquire("new")];
  await api.put({
    [`${prefix}data`]: "bad",
    [`${prefix}by-value?lease=${await grant()}`]: "second",
    [`${prefix}by-name?lease=${await grant()}`]: "",
  });
  return { point, holders, expired, before: await leasedKeys() };
}

async function expectLocksKept(
  { before, holders, expired }: Awaited<ReturnType<typeof history>>,
  data: string,
) {
  expect(await leasedKeys()).toEqual(before);
  expect((await api.values(prefix))[`${prefix}data`]).toBe(data);
  for (const name of ["again", "passed", "expired", "new"])
    expect((await api.send("POST", lockPath(name), { ttl: 900 })).status).toBe(409);
  for (const { lease } of holders) expect(await renews(lease)).toBe(true);
  expect(await renews(expired.lease)).toBe(false);
}

const skipped = "8 keys that may belong to a lock or an election";

async function command(line: string): Promise<void> {
  const { code, error } = await run(`${line} --prefix ${prefix} --yes`);
  expect([code, error]).toEqual([3, expect.stringContaining(skipped)]);
}

const ways: Record<string, (point: Point) => Promise<void>> = {
  "restore --to-revision": ({ revision }) => command(`restore --to-revision ${revision}`),
  "restore --snapshot": ({ snapshot }) => command(`restore --snapshot ${snapshot}`),
  "ctl restore": ({ revision }) => command(`ctl restore --rev ${revision}`),
  async "an undo in REST"({ revision }) {
    expect(await api.ok("POST", "/keys/undo", { prefix, from: revision })).toMatchObject({ skipped: "8" });
  },
  async "a restore in the console"({ snapshot }) {
    const visitor = new Visitor(api.url);
    const id = (await api.open({ snapshot })).split("/").at(-1);
    const page = await visitor.get(`/ui/restore/${id}/copy?prefix=${prefix}&newer=delete`);
    await visitor.submit(page.form(`/ui/restore/${id}/copy`));
    await until("the key is restored", async () => (await api.values(prefix))[`${prefix}data`] === "good");
    expect(page.text).toContain("Skip 8 keys");
  },
};

test.each(Object.keys(ways))("%s neither deletes nor revives a lock", async (way) => {
  const made = await history();
  await ways[way]!(made.point);
  await expectLocksKept(made, "good");
});

test("locks keep their holders when the whole store is replaced, and when that is undone", async () => {
  const made = await history();
  const { code, out } = await run(`restore --snapshot ${made.point.snapshot} --yes`);
  expect(code).toBe(0);
  await expectLocksKept(made, "good");
  expect(out).toMatch(new RegExp(`^skip +${prefix}by-name$`, "m"));

  await release("new", made.holders.pop()!.lease);
  made.holders.push(await acquire("new"));
  made.before = await leasedKeys();
  expect((await run(`restore --undo ${(await api.restores())[0]!.id} --yes`)).code).toBe(0);
  await expectLocksKept(made, "bad");
});

test("a waiter keeps its place when the whole store is replaced", async () => {
  const { snapshot } = await mark();
  const holder = await acquire("job");
  const waiter = api.send("POST", lockPath("job"), { ttl: 900, waitSeconds: 60 });
  await until("the waiter is queued", async () => (await leasedKeys()).length === 2);
  const before = await leasedKeys();
  expect((await run(`restore --snapshot ${snapshot} --yes`)).code).toBe(0);
  expect(await leasedKeys()).toEqual(before);
  await release("job", holder.lease);
  expect((await waiter).ok).toBe(true);
});

test("a lock cannot be restored as a single key", async () => {
  const { key, lease } = await acquire("job");
  const { revision } = await mark();
  await api.ok("DELETE", `/leases/${lease}`);
  const holder = await acquire("job");
  const before = await leasedKeys();
  expect((await run(`ctl restore ${key} --rev ${revision}`)).error).toContain("must acquire again");
  for (const one of [key, holder.key])
    expect((await run(`restore --only-key ${one} --to-revision ${revision} --yes`)).code).toBe(3);
  const page = await new Visitor(api.url).get(`/ui/key/restore?k=${key}&rev=${revision}`);
  expect(page.text).toContain("must acquire again");
  expect([await leasedKeys(), Object.keys(await api.values(prefix))]).toEqual([before, [holder.key]]);
});

test("beside a member of 0.8.0, the store is replaced only if no lock would change", async () => {
  const cluster = await startCluster({
    size: 2,
    kind: "keelson",
    firstStart: ({ name }) => (name === "m1" ? { executable: ensureReleased() } : {}),
  });
  await using _ = { [Symbol.asyncDispose]: () => cluster.kill() };
  const clients = cluster.members.map(({ clientUrl }) => new RestoreClient(clientUrl));
  api = clients[1]!;
  await acquire("kept");
  const { snapshot } = await mark();
  const { lease } = await acquire("job");
  const replace = () => run(`restore --snapshot ${snapshot} --yes`);
  expect(await replace()).toMatchObject({
    code: 1,
    error: expect.stringContaining(`below feature level ${restoreKeepsLocksLevel}; finish the upgrade`),
  });
  await release("job", lease);
  expect((await replace()).code).toBe(0);
  const [old, upgraded] = await Promise.all(clients.map((one) => one.ok("GET", `/keys?prefix=${prefix}`)));
  expect(old!["keys"]).toEqual(upgraded!["keys"]);
});
