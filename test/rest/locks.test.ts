/** REST's locks on a cluster: the lease of a waiter, retries, values, and who is shown as the holder. */
import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { once } from "node:events";
import { connect } from "node:net";
import { refuse } from "../../src/base/errors";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { Etcdctl } from "../tools/etcdctl";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { RestHarness } from "./harness";

interface Entry {
  readonly key?: string;
  readonly lease: string;
  readonly fencingRevision: string;
  readonly value?: string;
}
interface Queue {
  readonly holder: Entry | null;
  readonly waiting: Entry[];
}
interface Sent {
  readonly headers?: Record<string, string>;
  readonly signal?: AbortSignal;
}

let members: RestHarness[];
let leader: RestHarness;
let follower: RestHarness;
beforeAll(async () => {
  members = await RestHarness.startCluster(3);
  leader = members.find(({ server }) => server.member.leases.leading)!;
  follower = members.find((member) => member !== leader)!;
});
afterAll(() => Promise.all(members.map((member) => member.stop())));

async function post(path: string, body: object, { headers, signal }: Sent = {}, at = follower) {
  const response = await fetch(`${at.url}/api/v1${path}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
    ...(signal && { signal }),
  });
  return { ...((await response.json()) as Entry & { id: string; fix?: string }), status: response.status };
}
const acquire = (name: string, body: object = {}, sent?: Sent, at?: RestHarness) =>
  post(`/locks/${name}`, body, sent, at);
const grant = async (ttl = 600) => (await post("/leases", { ttl })).id;
const get = async <Json>(path: string) => (await follower.ask("GET", path)).json as Json;
const queue = (name: string) => get<Queue>(`/locks/${name}`);
const release = (name: string, { lease }: { lease: string }) =>
  follower.ask("DELETE", `/locks/${name}?lease=${lease}`);
const leaseExists = async (lease: string) => (await follower.ask("GET", `/leases/${lease}`)).status === 200;
const noLeader = () => Promise.reject(refuse("noLeader"));
const retry = (key: string) => ({ headers: { "idempotency-key": key } });

async function waiters(name: string, count: number): Promise<Entry[]> {
  await until(`${name} has ${count} waiters`, async () => (await queue(name)).waiting.length === count);
  return (await queue(name)).waiting;
}

/** Starts a request, and resolves when it has written a key that was already in the queue. */
async function join<Result>(name: string, start: () => Promise<Result>) {
  const versions = async () => JSON.stringify((await get<{ keys: unknown }>(`/keys?prefix=${name}/`)).keys);
  const before = await versions();
  const response = start();
  await until("the request has joined", async () => (await versions()) !== before);
  return { response };
}

describe("the lease of a waiter", () => {
  test("a waiter outlives its TTL on a follower, and gets the lock with a full TTL", async () => {
    const bodies = [{ ttl: 2 }, { lease: await grant(2) }, { ttl: 60 }];
    const wait = async (body: object, at: number): Promise<void> => {
      const holder = await acquire(`fresh${at}`);
      const waiting = acquire(`fresh${at}`, { ...body, waitSeconds: 30 });
      await Bun.sleep(3_000);
      const releasedAtMs = performance.now();
      await release(`fresh${at}`, holder);
      const held = await waiting;
      const ttl = at === 2 ? 60 : 2;
      expect(held).toMatchObject({ status: 200, ttl: String(ttl) });
      const remainingMs = leader.server.member.leases.remainingMs(BigInt(`0x${held.lease}`))!;
      expect(remainingMs).toBeGreaterThan(ttl * 1_000 - (performance.now() - releasedAtMs) - 5);
    };
    await Promise.all(bodies.map(wait));
  });

  test("a timeout or a disconnect leaves the queue, revokes only a new lease, and ends the renewals", async () => {
    await acquire("left");
    const lease = await grant(3);
    const gone = new AbortController();
    const responses = [{ ttl: 600 }, { lease }].map((body) =>
      acquire("left", { ...body, waitSeconds: 30 }, gone).catch((error: Error) => error.name),
    );
    const timedOut = acquire("left", { ttl: 600, waitSeconds: 1 });
    const queued = await waiters("left", 3);
    expect(await timedOut).toMatchObject({ status: 409, outcome: "not-applied" });
    gone.abort();
    expect(await Promise.all(responses)).toEqual(["AbortError", "AbortError"]);
    await waiters("left", 0);
    using renew = spyOn(follower.server.member.renewals, "renew");
    for (const waiter of queued) expect(await leaseExists(waiter.lease)).toBe(waiter.lease === lease);
    await Bun.sleep(1_100);
    expect(renew).not.toHaveBeenCalled();
  });

  test("a waiter is told whether its lease was revoked, or only its key was deleted", async () => {
    await acquire("ended");
    const revoked = acquire("ended", { waitSeconds: 30 });
    await follower.ask("DELETE", `/leases/${(await waiters("ended", 1))[0]!.lease}`);
    expect(await revoked).toMatchObject({ status: 404, outcome: "not-applied" });
    expect((await revoked).fix).toEndWith("Send the request again.");
    const removed = acquire("ended", { lease: await grant(), waitSeconds: 30 });
    await release("ended", (await waiters("ended", 1))[0]!);
    expect(await removed).toMatchObject({ status: 409, title: "Conflict", outcome: "not-applied" });
  });
});

test("a waiter keeps its place if a read of the queue or a renewal fails", async () => {
  const { member } = follower.server;
  const holder = await acquire("busy");
  using renew = spyOn(member.renewals, "renew").mockImplementationOnce(noLeader);
  using reads = spyOn(member.state.keys, "rangeCost").mockImplementation(({ maxCreateRevision }) => {
    if (maxCreateRevision > 0n) throw refuse("overloaded");
    return 1;
  });
  const waiting = acquire("busy", { waitSeconds: 30 });
  await until("the renewal was repeated", () => renew.mock.calls.length === 2);
  reads.mockRestore();
  await release("busy", holder);
  expect((await waiting).status).toBe(200);
});

test("a request whose connection is already closed writes nothing", async () => {
  const lease = await grant();
  const { state } = leader.server.member;
  const before = state.revision;
  const { host, hostname, port } = new URL(leader.url);
  const body = JSON.stringify({ lease });
  const socket = connect(Number(port), hostname);
  await once(socket, "connect");
  // The member runs in this process, so it is paused until both the request and the close have arrived.
  socket.write(
    `POST /api/v1/locks/late HTTP/1.1\r\nHost: ${host}\r\nContent-Type: application/json\r\n` +
      `Idempotency-Key: late\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
  );
  socket.destroy();
  await Bun.sleep(300);
  expect(state.revision).toBe(before);
});

test("a waiter whose member shuts down is told that it has left the queue", async () => {
  const stopping = await RestHarness.start();
  await acquire("stopped", {}, {}, stopping);
  const { state } = stopping.server.member;
  const before = state.revision;
  const waiting = [retry("stopped"), {}].map((sent) =>
    acquire("stopped", { waitSeconds: 30 }, sent, stopping),
  );
  await until("both requests wait", () => state.revision >= before + 3);
  await Bun.sleep(100);
  await stopping.stop();
  expect(await Promise.all(waiting)).toMatchObject([
    { status: 503, outcome: "not-applied", fix: expect.stringContaining("new Idempotency-Key") },
    { status: 503, outcome: "not-applied" },
  ]);
});

describe("the key of a held lock", () => {
  const keysUnder = async (prefix: string) =>
    (await get<{ keys: { key: string }[] }>(`/keys?prefix=${prefix}`)).keys.map(({ key }) => key);
  async function fill(prefix: string) {
    await follower.ask("PUT", `/kv/${prefix}data?ttl=600`, { body: "x" });
    return acquire(`${prefix}job`);
  }

  test.each(["copy", "rename"])("is skipped by %s", async (verb) => {
    const { key } = await fill(`${verb}/`);
    const result = await post(`/keys/${verb}`, { prefix: `${verb}/`, to: `${verb}-to/` });
    expect(result).toMatchObject({ written: "1", skipped: "1", locks: "1" });
    expect(await keysUnder(`${verb}-to/`)).toEqual([`${verb}-to/data`]);
    expect((await queue(`${verb}/job`)).holder).toMatchObject({ key });
  });

  test.each(["ndjson", "json", "yaml", "etcdctl"])("is not imported from %s", async (format) => {
    await fill(`${format}/`);
    const body =
      format === "etcdctl"
        ? (await (await Etcdctl.for(leader.url)).run(["get", "--prefix", "etcdctl/", "-w", "json"])).stdout
        : await (await fetch(`${follower.url}/api/v1/export?prefix=${format}/&format=${format}`)).text();
    const { json } = await follower.ask("POST", "/import?prefix=new/&dryRun", { body });
    expect(json).toMatchObject({ added: 1, locks: format === "yaml" ? 0 : 1 });
    expect(format === "yaml" ? body : JSON.stringify(json)).toContain("may belong to a lock");
    expect(JSON.stringify(json)).not.toContain("declares");
  });
});

describe("retries", () => {
  test("a retry returns the lock only while it is held", async () => {
    const first = await acquire("again", {}, retry("again"));
    const { lease, fencingRevision } = first;
    expect(await acquire("again", {}, retry("again"), leader)).toMatchObject({ lease, fencingRevision });
    await release("again", first);
    const late = await acquire("again", {}, retry("again"));
    expect(late).toMatchObject({ status: 409, fix: expect.stringContaining("new Idempotency-Key") });
    expect((await queue("again")).holder).toBeNull();
  });

  test("a retry is not told that a lock is held because it was at the first attempt", async () => {
    const holder = await acquire("stale");
    const lease = await grant();
    for (const [key, body] of Object.entries({ own: {}, passed: { lease } }))
      expect((await acquire("stale", body, retry(key))).status).toBe(409);
    await release("stale", holder);
    for (const [key, body] of Object.entries({ own: {}, passed: { lease } }))
      expect((await acquire("stale", body, retry(key))).fix).toContain("new Idempotency-Key");
  });

  test.each(["Idempotency-Key", "lease"])(
    "a retry by %s keeps its place when the first attempt ends",
    async (by) => {
      const name = `overlap-${by}`;
      const holder = await acquire(name);
      const body = { waitSeconds: 30, ...(by === "lease" && { lease: await grant() }) };
      const sent = by === "lease" ? {} : retry(name);
      const gone = new AbortController();
      const first = acquire(name, body, { ...sent, signal: gone.signal }).catch((error: Error) => error.name);
      const [place] = await waiters(name, 1);
      await Bun.sleep(100);
      const { response } = await join(name, () => acquire(name, body, sent, leader));
      gone.abort();
      expect(await first).toBe("AbortError");
      await Bun.sleep(100);
      await release(name, holder);
      expect(await response).toMatchObject({ status: 200, ...place });
      expect((await queue(name)).holder).toMatchObject(place!);
    },
  );

  test("a request that fails does not release the lock that another has acquired with its lease", async () => {
    const holder = await acquire("shared");
    const body = { lease: await grant(), waitSeconds: 30 };
    const first = acquire("shared", body, {}, leader);
    await waiters("shared", 1);
    const { response: second } = await join("shared", () => acquire("shared", body));
    using _ = spyOn(follower.server.member.renewals, "renew").mockImplementation(noLeader);
    await release("shared", holder);
    expect(await first).toMatchObject({ status: 200 });
    expect(await second).toMatchObject({ status: 503, outcome: "unknown" });
    expect((await queue("shared")).holder).toMatchObject({ lease: body.lease });
  });
});

describe("the holder", () => {
  const strangers: Record<string, (name: string) => Promise<unknown>> = {
    "a key without a lease": (name) => follower.ask("PUT", `/kv/${name}/config`, { body: "x" }),
    "a key with a lease": (name) => follower.ask("PUT", `/kv/${name}/cafe?ttl=600`, { body: "x" }),
    "a nested lock": (name) => acquire(`${name}/nested`),
  };

  test.each(Object.keys(strangers))("every view names %s that blocks a lock", async (kind) => {
    const name = `blocked${Object.keys(strangers).indexOf(kind)}`;
    await strangers[kind]!(name);
    const { key } = (await get<{ keys: { key: string }[] }>(`/keys?prefix=${name}/`)).keys[0]!;
    expect(await acquire(name)).toMatchObject({ status: 409, fix: expect.stringContaining(`"${key}"`) });
    expect((await queue(name)).holder).toMatchObject({ key });
    const waiting = acquire(name, { waitSeconds: 30 });
    const [waiter] = await waiters(name, 1);
    const { locks } = await get<{ locks: { name: string }[] }>("/locks");
    const { holder } = await queue(name);
    expect(locks.find((lock) => lock.name === name)).toMatchObject({
      kind: "lock",
      holder,
      waiting: [waiter],
    });
    const page = await (await fetch(`${follower.url}/ui/locks?from=${name}`)).text();
    expect(/Holder.*?Other key:(.*?)<\/a>/s.exec(page)?.[1]).toContain(key);
    await follower.ask("DELETE", `/kv/${key}`);
    expect(await waiting).toMatchObject({ status: 200, ...waiter });
  });

  test("of keys that one transaction has created, only the one that GET shows gets the lock", async () => {
    const leases = [await grant(), await grant()];
    const then = leases.map((lease) => ({
      put: { key: `tie/${lease.replace(/^0+/, "")}`, value: "", lease },
    }));
    expect((await post("/txn", { then })).status).toBe(200);
    const { holder, waiting } = await queue("tie");
    expect((await acquire("tie", { lease: waiting[0]!.lease, waitSeconds: 1 })).status).toBe(409);
    expect(await acquire("tie", { lease: holder!.lease })).toMatchObject({ status: 200, ...holder });
  });

  test("a key that has lost its lease is attached again when the lock is acquired", async () => {
    const { key, lease } = await acquire("detached");
    await follower.ask("PUT", `/kv/${key}`, { body: "" });
    expect((await acquire("detached", { lease })).status).toBe(200);
    expect((await queue("detached")).holder).toMatchObject({ key, lease });
  });
});

describe("values", () => {
  test("are shown as text or base64url, and only the holder's next value replaces one", async () => {
    const { lease, fencingRevision } = await acquire("valued", { value: "a" });
    for (const [sent, shown] of [
      [{}, { value: "a" }],
      [{ value64: "_wA" }, { value64: "_wA" }],
      [{ value: "é".repeat(512) }, { value: "é".repeat(512) }],
    ] as const) {
      expect(await acquire("valued", { lease, ...sent })).toMatchObject({ status: 200, fencingRevision });
      expect((await acquire("valued", { value: "loser" })).status).toBe(409);
      expect((await queue("valued")).holder).toMatchObject(shown);
    }
    for (const body of [{ value: `${"é".repeat(512)}a` }, { value: "a", value64: "YQ" }, { value64: "!" }])
      expect((await acquire("invalid", body)).status).toBe(400);
  });

  test("a longer value of another client is omitted, not truncated", async () => {
    const { key, lease } = await acquire("long");
    await follower.ask("PUT", `/kv/${key}?lease=${lease}`, { body: "x".repeat(1_025) });
    const { holder } = await queue("long");
    expect([holder!.value, holder]).toMatchObject([undefined, { valueOmitted: true }]);
  });

  test("etcdctl's locks, candidates and observers share the queue", async () => {
    const etcdctl = await Etcdctl.for(leader.url);
    const first = await acquire("mixed", { value: "rest-1" });
    const commands = [etcdctl.start(["elect", "-l", "mixed"]), etcdctl.start(["elect", "mixed", "ctl-2"])];
    const [observer, candidate] = commands;
    try {
      expect(await waiters("mixed", 1)).toMatchObject([{ value: "ctl-2" }]);
      const third = acquire("mixed", { value: "rest-3", waitSeconds: 30 });
      await waiters("mixed", 2);
      commands.push(etcdctl.start(["lock", "mixed"]));
      await waiters("mixed", 3);
      await observer!.until((text) => text.includes("rest-1"));
      await release("mixed", first);
      await observer!.until((text) => text.includes("ctl-2"));
      expect((await queue("mixed")).holder).toMatchObject({ value: "ctl-2" });
      // etcdctl does not resign if it is interrupted just before it prints its value.
      await candidate!.until((text) => text.includes("ctl-2"));
      await candidate!.interrupt();
      const printed = await observer!.until((text) => text.includes("rest-3"));
      expect(printed.match(/^\w+-\d$/gm)).toEqual(["rest-1", "ctl-2", "rest-3"]);
      expect(commands[2]!.output()).toBe("");
      await release("mixed", await third);
      const key = (await commands[2]!.until((text) => text.includes("\n"))).trim();
      expect((await queue("mixed")).holder).toMatchObject({ key });
    } finally {
      await Promise.all(commands.map((command) => command.interrupt()));
    }
  });
});

test("a waiter keeps its place and its lease when the leader stops", async () => {
  const holder = await acquire("failover");
  const waiting = acquire("failover", { ttl: 2, waitSeconds: 30 });
  const [waiter] = await waiters("failover", 1);
  members = members.filter((member) => member !== leader);
  await leader.stop();
  // A new leader extends each lease by the election timeout.
  await Bun.sleep(4_000);
  await release("failover", holder);
  expect(await waiting).toMatchObject({ status: 200, ...waiter });
});

test("a user's waiting lease is renewed, and values require read permission", async () => {
  const holder = await acquire("mine/job", { value: "visible" });
  await acquire("private/job", { value: "secret" });
  const client = new GrpcClient(follower.url);
  await enableUsers(client, { editor: [Type.READWRITE, "mine/"] });
  client.close();
  const headers = { authorization: `Basic ${btoa(`editor:${passwordOf("editor")}`)}` };
  const send = (path: string, method = "GET") => fetch(`${follower.url}/api/v1${path}`, { method, headers });
  expect((await send("/locks/private/job")).status).toBe(403);
  const list = await (await send("/locks")).text();
  expect([list.includes('"value":"visible"'), list.includes("secret")]).toEqual([true, false]);
  using renew = spyOn(follower.server.member.renewals, "renew");
  const waiting = acquire("mine/job", { ttl: 2, waitSeconds: 30 }, { headers });
  await until("the lease was renewed twice", () => renew.mock.calls.length >= 2);
  await send(`/locks/mine/job?lease=${holder.lease}`, "DELETE");
  expect((await waiting).status).toBe(200);
});
