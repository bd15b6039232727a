/** Runs the same histories through every way of restoring keys. */
import { afterAll, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import type { JobJson } from "../../src/rest/operations/maintenance";
import { Visitor } from "../console/visitor";
import { until } from "../tools/until";
import { runCommand } from "./commands";
import { at, RestHarness } from "./harness";

let store: RestHarness;
let prefix: string;
let histories = 0;
beforeAll(async () => {
  store = await RestHarness.start(["--max-txn-ops=4", "--max-request-bytes=20000"]);
});
beforeEach(() => void (prefix = `h${++histories}/`));
afterAll(() => store.stop());

const run = (line: string) => runCommand(store.url, line.split(" "));
const put = (key: string, body: string, lease?: string) =>
  store.ask("PUT", `/kv/${prefix}${key}${lease ? `?lease=${lease}` : ""}`, { body });
const remove = (key: string) => store.ask("DELETE", `/kv/${prefix}${key}`);
const grant = async () => at((await store.ask("POST", "/leases", { body: { ttl: 900 } })).json, "id");
const revoke = (lease: string) => store.ask("DELETE", `/leases/${lease}`);
const ok = async (line: string) => expect(await run(line)).toMatchObject({ code: 0 });

/** Saves the point to return to, as a moment and as a revision. */
async function mark() {
  const moment = `before-${histories}`;
  await ok(`moment create ${moment} --prefix ${prefix}`);
  return { moment, revision: store.server.member.state.revision };
}
type Point = Awaited<ReturnType<typeof mark>>;

/** The values under the prefix, each followed by its lease if it has one. */
async function contents(): Promise<Record<string, string>> {
  const { keys } = (await store.ask("GET", `/keys?prefix=${prefix}`)).json as {
    keys: { key: string; value: string; lease?: string }[];
  };
  return Object.fromEntries(
    keys.map(({ key, value, lease }) => [key.slice(prefix.length), lease ? `${value} ${lease}` : value]),
  );
}

/** Runs `interfere` after the restore has compared the keys, just before its first put. */
function beforeFirstPut(interfere: () => Promise<unknown>): void {
  const { member } = store.server;
  const write = member.write.bind(member);
  const spy = spyOn(member, "write").mockImplementation((async (operation, kind, author) => {
    if (operation.case === "txn" && operation.value.success.some((op) => op.request.case === "requestPut")) {
      spy.mockRestore();
      await interfere();
    }
    return write(operation, kind, author);
  }) as typeof write);
}

type Outcome = "restored" | "skipped some" | "rejected";

async function command(line: string): Promise<Outcome> {
  const { code } = await run(`${line} --prefix ${prefix} --yes`);
  expect([0, 1, 3]).toContain(code);
  return code === 0 ? "restored" : code === 3 ? "skipped some" : "rejected";
}

async function undo({ revision }: Point): Promise<Outcome> {
  const { status, json } = await store.ask("POST", "/keys/undo", { body: { prefix, from: `${revision}` } });
  if (status >= 400) return "rejected";
  let result = json as { skipped?: string | number; conflicts?: number } | undefined;
  if (status === 202) {
    const job = async () => (await store.ask("GET", `/jobs/${at(json, "id")}`)).json as JobJson;
    await until("the job has ended", async () => (await job()).state !== "running");
    result = (await job()).result as typeof result;
  }
  if (result === undefined) return "rejected";
  return Number(result.skipped) + (result.conflicts ?? 0) > 0 ? "skipped some" : "restored";
}

const ways: Record<string, (point: Point) => Promise<Outcome>> = {
  "ctl restore": ({ revision }) => command(`ctl restore --rev ${revision}`),
  undo,
  restore: ({ revision }) => command(`restore --to-revision ${revision}`),
  "moment restore": ({ moment }) => command(`moment restore ${moment}`),
};

describe.each(Object.keys(ways))("%s", (way) => {
  async function restore(point: Point): Promise<Outcome> {
    const outcome = await ways[way]!(point);
    await ok(`moment delete ${point.moment} --yes`);
    return outcome;
  }

  /** Writes more keys and bytes than fit into one transaction, and returns them. */
  async function putMany(value: string): Promise<Record<string, string>> {
    const pairs = Array.from({ length: 12 }, (_, index) => [`many/${index}`, value.repeat(6_000)] as const);
    for (const [key, text] of pairs) await put(key, text);
    return Object.fromEntries(pairs);
  }

  test("restores values and leases, and deletes added keys", async () => {
    const [first, second] = [await grant(), await grant()];
    for (const key of ["changed", "gained"]) await put(key, "1");
    for (const key of ["deleted", "lost", "updated"]) await put(key, "1", first);
    const [point, before] = [await mark(), await contents()];
    for (const key of ["changed", "added"]) await put(key, "2");
    await put("gained", "1", second);
    await put("updated", "2", first);
    await put("lost", "1");
    await remove("deleted");
    expect([await restore(point), await contents()]).toEqual(["restored", before]);
  });

  test("skips keys that another lease has taken or created", async () => {
    const [first, second] = [await grant(), await grant()];
    await put("moved", "1", first);
    const point = await mark();
    for (const key of ["moved", "added"]) await put(key, "2", second);
    const changed = await contents();
    expect([await restore(point), await contents()]).toEqual(["skipped some", changed]);
  });

  test("skips keys whose lease has expired", async () => {
    const [expired, alive] = [await grant(), await grant()];
    for (const key of ["gone", "renewed"]) await put(key, "1", expired);
    await put("plain", "1");
    const point = await mark();
    await revoke(expired);
    await put("renewed", "1", alive);
    await put("plain", "2");
    expect([await restore(point), await contents()]).toEqual([
      "skipped some",
      { plain: "1", renewed: `1 ${alive}` },
    ]);
  });

  test("stays within the member's limits on transactions", async () => {
    const before = await putMany("1");
    const point = await mark();
    await putMany("2");
    expect([await restore(point), await contents()]).toEqual(["restored", before]);
  });

  test("skips a key that is modified, or whose lease expires, during the restore", async () => {
    const lease = await grant();
    await put("leased", "1", lease);
    const before = await putMany("1");
    const point = await mark();
    await put("leased", "2");
    await putMany("2");
    beforeFirstPut(() => Promise.all([put("many/3", "theirs"), revoke(lease)]));
    expect([await restore(point), await contents()]).toEqual([
      "skipped some",
      { ...before, leased: "2", "many/3": "theirs" },
    ]);
  });

  test(`${way === "undo" ? "writes nothing" : "writes the other keys"} after a conflict in a small restore`, async () => {
    for (const key of ["a", "b"]) await put(key, "1");
    const point = await mark();
    for (const key of ["a", "b"]) await put(key, "2");
    beforeFirstPut(() => put("b", "theirs"));
    expect([await restore(point), await contents()]).toEqual(
      way === "undo" ? ["rejected", { a: "2", b: "theirs" }] : ["skipped some", { a: "1", b: "theirs" }],
    );
  });

  const obeysQuotas = way === "ctl restore" || way === "undo";
  test(`${obeysQuotas ? "is" : "is not"} rejected by a quota on keys`, async () => {
    for (const key of ["a", "b"]) await put(key, "1");
    const point = await mark();
    await remove("b");
    await ok(`quota set --prefix ${prefix} --keys 1`);
    expect([await restore(point), await contents()]).toEqual(
      obeysQuotas ? ["rejected", { a: "1" }] : ["restored", { a: "1", b: "1" }],
    );
  });

  test("completes under a limit on the write rate", async () => {
    const before = await putMany("1");
    const point = await mark();
    await putMany("2");
    await ok(`quota set --prefix ${prefix} --write-bytes-per-second 50000`);
    expect([await restore(point), await contents()]).toEqual(["restored", before]);
  });

  test("is rejected by a protected prefix only if it would delete a key there", async () => {
    await ok(`protect add ${prefix}vault/`);
    await put("vault/a", "1");
    const point = await mark();
    for (const key of ["vault/a", "vault/added", "added"]) await put(key, "2");
    const changed = await contents();
    expect([await ways[way]!(point), await contents()]).toEqual(["rejected", changed]);
    await remove("vault/added");
    expect([await restore(point), await contents()]).toEqual(["restored", { "vault/a": "1" }]);
  });
});

describe.each(["ctl restore --rev", "restore --yes --to-revision"])("%s with one key", (start) => {
  const restore = (revision: number) =>
    run(`${start} ${revision} ${start.startsWith("ctl") ? "" : "--only-key "}${prefix}a`);

  test("recreates the key with its lease, or warns that the lease has expired", async () => {
    const lease = await grant();
    await put("a", "1", lease);
    const { revision } = store.server.member.state;
    await remove("a");
    expect([(await restore(revision)).code, await contents()]).toEqual([0, { a: `1 ${lease}` }]);
    await revoke(lease);
    expect(await restore(revision)).toMatchObject({
      code: 0,
      error: expect.stringContaining("will not expire"),
    });
    expect(await contents()).toEqual({ a: "1" });
  });
});

test("the console's history recreates a key with its lease, or warns that the lease has expired", async () => {
  const [lease, visitor] = [await grant(), new Visitor(store.url)];
  await put("a", "1", lease);
  const path = `/ui/key/restore?k=${prefix}a&rev=${store.server.member.state.revision}`;
  await remove("a");
  const [preview, inOtherTab] = [await visitor.get(path), await visitor.get(path)];
  await visitor.submit(preview.form("/ui/key/save"));
  expect(await contents()).toEqual({ a: `1 ${lease}` });
  expect(preview.text).not.toContain("will not expire");
  await revoke(lease);
  expect((await visitor.get(path)).text).toContain("will not expire");
  expect((await visitor.submit(inOtherTab.form("/ui/key/save"))).text).toContain("will not expire");
  expect(await contents()).toEqual({ a: "1" });
  expect((await visitor.get(path)).text).toContain("keeps its current expiry");
});

test("ctl rename --skip-existing does not change the lease of an existing key", async () => {
  const lease = await grant();
  for (const key of ["old/a", "new/b"]) await put(key, "1", lease);
  for (const key of ["new/a", "old/b"]) await put(key, "1");
  const before = await contents();
  await ok(`ctl rename --skip-existing --prefix ${prefix}old/ ${prefix}new/`);
  expect(await contents()).toEqual(before);
});

test("ctl restore of one key warns that it keeps a lease that the key has gained", async () => {
  await put("a", "1");
  const { revision } = store.server.member.state;
  await put("a", "1", await grant());
  expect((await run(`ctl restore ${prefix}a --rev ${revision}`)).error).toContain(`--rev ${revision}..`);
  await ok(`ctl restore ${prefix}a --rev ${revision}..`);
  expect(await contents()).toEqual({ a: "1" });
});

test("ctl rename --prefix requires confirmation for the protected prefixes that it takes keys from", async () => {
  for (const name of ["vault", "unused"]) await ok(`protect add ${prefix}old/${name}/`);
  for (const key of ["a", "b", "c", "vault/a"]) await put(`old/${key}`, "1");
  const [rename, before] = [`ctl rename --prefix ${prefix}old/ ${prefix}new/`, await contents()];
  const { code, error } = await run(rename);
  expect([code, await contents()]).toEqual([1, before]);
  expect(error).toEndWith(`again with --confirm ${prefix}old/vault/\n`);
  await ok(`${rename} --confirm ${prefix}old/vault/`);
  expect(Object.keys(await contents())).toEqual(["new/a", "new/b", "new/c", "new/vault/a"]);
});

test.each(["--prefix", "--only-key"])("restore %s accepts bytes that are not UTF-8", async (flag) => {
  await put("%ff", "old");
  const { revision } = store.server.member.state;
  await put("%ff", "new");
  // This is how a command receives the byte 0xff.
  await ok(`restore --yes --to-revision ${revision} ${flag} ${prefix}\udcff`);
  expect((await store.ask("GET", `/kv/${prefix}%ff`)).text).toBe("old");
  const printed = await run(`restore --to-revision ${revision + 1} --only-key ${prefix}\udcff --print-value`);
  expect(printed).toMatchObject({ code: 0, out: "new" });
});

test("the comparison of ctl restore completes under a limit on the request rate", async () => {
  await Promise.all(Array.from({ length: 400 }, (_, number) => put(`k${number}`, "1")));
  const { revision } = await mark();
  await store.ask("DELETE", `/keys?prefix=${prefix}`);
  await ok(`quota set --prefix ${prefix} --requests-per-second 2`);
  expect(await run(`ctl diff --rev ${revision} --keys-only ${prefix}`)).toMatchObject({ code: 0 });
});

test("a key is not restored without a lease that still exists, but that the user may not use", async () => {
  const own = await RestHarness.start();
  await using _ = { [Symbol.asyncDispose]: () => own.stop() };
  const ctl = (line: string) => runCommand(own.url, ["ctl", ...line.split(" ")]);
  const lease = at((await own.ask("POST", "/leases", { body: { ttl: 900 } })).json, "id");
  for (const key of ["secret", "app/a"]) await own.ask("PUT", `/kv/${key}?lease=${lease}`, { body: "1" });
  const { revision } = own.server.member.state;
  const setup = `del app/a,role add app,role grant-permission app --prefix readwrite app/,user add app:pw,user grant-role app app,user add root:pw,auth enable`;
  for (const line of setup.split(",")) expect(await ctl(line)).toMatchObject({ code: 0 });
  expect(await ctl(`restore app/a --rev ${revision} --user app:pw`)).toMatchObject({
    code: 1,
    error: expect.stringContaining("permission denied"),
  });
});
