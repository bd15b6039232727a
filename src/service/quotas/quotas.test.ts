import { afterEach, describe, expect, test } from "bun:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import type { AuditEvent } from "../../api/audit";
import { PlainCall } from "../../api/plain-call";
import { decodeAnswer } from "../../api/call";
import { QuotaError } from "../../base/errors";
import type { QuotaBreach, QuotaTarget } from "../../base/domain/quota";
import { Trace } from "../../base/trace";
import type { Member } from "../../member/member";
import { CampaignRequestSchema } from "../../proto/gen/etcd/election_pb";
import { LockRequestSchema } from "../../proto/gen/etcd/lock_pb";
import { WatchRequestSchema, WatchResponseSchema } from "../../proto/gen/etcd/rpc_pb";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { bytes, type Operation, rangeOf } from "../../state/test-support";
import { LeaseBrowser } from "../browse/lease-browser";
import { KvService } from "../kv/kv";
import { ElectionService } from "../locks/election";
import { LockService } from "../locks/lock";
import { LeaseService } from "../rpc/lease";
import { FakeStream } from "../test-support";
import { WatchService } from "../watch/watch";
import { watchBackendOf } from "../watch/watch-backend";
import type { QuotaInput } from "./quota-input";
import { QuotaService } from "./quotas";

const prefix = (name: string): QuotaTarget => ({ kind: "prefix", name });
const user = (name: string): QuotaTarget => ({ kind: "user", name });
const as = (name: string, idempotencyKey?: string) =>
  new PlainCall(
    { kind: "certificate", user: name },
    idempotencyKey === undefined ? undefined : { key: bytes(idempotencyKey), requestHash: bytes("hash") },
    { remote: "192.0.2.1:5", trace: new Trace(0) },
  );
const putOf = (key: string, valueBytes = 0, lease = 0n) =>
  ({ case: "put", value: { key: bytes(key), value: Buffer.alloc(valueBytes), lease } }) as const;
const grantOf = (ID: bigint) => ({ case: "leaseGrant", value: { ID, TTL: 600n } }) as const;

let cluster: Cluster;
afterEach(() => {
  expect(cluster.fatal()).toEqual([]);
  cluster.clock.settle(Promise.all(cluster.running().map((member) => member.stop())));
});

function start(size = 1) {
  cluster = new Cluster(size).start();
  const { clock } = cluster;
  const member = cluster.leader();
  const audited: AuditEvent[] = [];
  const services = cluster
    .running()
    .map((one) => new QuotaService(one, { record: (_, event) => audited.push(event) }));
  const service = services[cluster.running().indexOf(member)]!;
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864 });
  /** For each request, the quota that refused it, or "ok". */
  const outcomes = (...requests: Promise<unknown>[]): ("ok" | QuotaBreach)[] =>
    clock.settle(Promise.allSettled(requests)).map((outcome) => {
      if (outcome.status === "fulfilled") return "ok";
      if (outcome.reason instanceof QuotaError) return outcome.reason.breach;
      throw outcome.reason;
    });
  return {
    clock,
    member,
    service,
    audited,
    kv,
    outcomes,
    set: (target: QuotaTarget, input: QuotaInput) => clock.settle(service.set(target, input, as("root"))),
    list: () => clock.settle(service.list(as("root"))),
    write: (operation: Operation, call = as("alice"), on: Member = member) =>
      on.write(create(CommandSchema, { operation }).operation, undefined, call),
    get: (key: string, name = "alice") => kv.range({ ...rangeOf(key), serializable: true }, as(name)),
  };
}

function backendOf(member: Member, kv: KvService) {
  const lease = new LeaseService(member);
  return {
    range: kv.range.bind(kv),
    deleteRange: kv.deleteRange.bind(kv),
    txn: kv.txn.bind(kv),
    leaseGrant: lease.leaseGrant.bind(lease),
    discardLease: (id: bigint) => lease.discard(id),
  };
}

test("quotas are set, changed and removed, and each change is audited", () => {
  const { clock, service, set, list, audited, outcomes, write } = start();
  outcomes(write(putOf("a/1", 7)));
  expect(set(prefix("a/"), { bytes: "1kB" })).toMatchObject({
    created: true,
    quota: { usage: { bytes: 10, keys: 1 } },
  });
  clock.settle(
    Promise.all([{ keys: 5 }, { watches: 2 }].map((input) => service.set(prefix("a/"), input, as("root")))),
  );
  expect(set(prefix("a/"), { keys: 5 })).toMatchObject({ created: false });
  expect(list().quotas.map(({ limits }) => limits)).toEqual([{ bytes: 1_000, keys: 5, watches: 2 }]);
  expect([1, 2].map(() => clock.settle(service.remove(prefix("a/"), as("root"))))).toEqual([true, false]);
  expect(audited.map(({ action, detail }) => `${action} ${detail}`)).toEqual([
    'Quota/Set prefix "a/" bytes=1kB',
    'Quota/Set prefix "a/" bytes=1kB keys=5',
    'Quota/Set prefix "a/" bytes=1kB keys=5 watches=2',
    'Quota/Remove prefix "a/"',
  ]);
});

test("a request rate allows a one-second burst, then returns a retry delay", () => {
  const { clock, set, outcomes, get, write } = start();
  set(user("alice"), { requestsPerSecond: 2 });
  expect(outcomes(get("a"), write(putOf("a")), get("a"), get("a", "bob"))).toEqual([
    "ok",
    "ok",
    {
      target: user("alice"),
      limit: "requestsPerSecond",
      figures: { max: 2, usage: 2, requested: 1 },
      retryAfterMs: 500,
    },
    "ok",
  ]);
  clock.run(500);
  expect(outcomes(get("a"), get("a"))).toMatchObject(["ok", { limit: "requestsPerSecond" }]);
});

test("the retry of an applied write gets its stored result, also above a rate limit", () => {
  const { set, outcomes, write } = start();
  set(user("alice"), { requestsPerSecond: 1 });
  expect(outcomes(write(putOf("a"), as("alice", "once")))).toEqual(["ok"]);
  expect(
    outcomes(write(putOf("a"), as("alice", "once")), write(putOf("a"), as("alice", "other"))),
  ).toMatchObject(["ok", { limit: "requestsPerSecond" }]);
});

test("a refused request uses up no other limit, and a value larger than the burst passes once", () => {
  const { clock, set, outcomes, write } = start();
  set(prefix("a"), { requestsPerSecond: 2 });
  set(prefix("ab"), { writeBytesPerSecond: 100 });
  expect(outcomes(write(putOf("ab", 998)), write(putOf("ab", 8)), write(putOf("a")))).toMatchObject([
    "ok",
    { target: prefix("ab"), limit: "writeBytesPerSecond", retryAfterMs: 9_100 },
    "ok",
  ]);
  clock.run(9_100);
  const touch = { case: "put", value: { key: bytes("ab"), ignoreValue: true } } as const;
  expect(outcomes(write(touch))).toMatchObject([{ figures: { requested: 1_000 } }]);
});

describe("the write rate is charged for the bytes that are written", () => {
  const getOp = (key: string) => ({ request: { case: "requestRange", value: rangeOf(key) } }) as const;
  const overRate = { limit: "writeBytesPerSecond" };
  const copies: Record<string, (key: string) => Operation> = {
    ignore_value: (key) => ({ case: "put", value: { key: bytes(key), ignoreValue: true } }),
    "a rollback": (key) => ({ case: "putWithRollback", value: { put: putOf(key, 1).value, seconds: 60 } }),
    "a stored result": (key) => ({
      case: "txn",
      value: { success: [getOp(key), { request: { case: "requestPut", value: putOf("a-other").value } }] },
    }),
    "a stored result of a delete that never runs": (key) => ({
      case: "txn",
      value: {
        success: [getOp(key)],
        failure: [{ request: { case: "requestDeleteRange", value: { key: bytes(key) } } }],
      },
    }),
  };
  for (const [name, copy] of Object.entries(copies)) {
    test(`pipelined requests that copy a new value for ${name} stay within the limit`, () => {
      const { set, outcomes, write } = start(3);
      set(user("alice"), { writeBytesPerSecond: 10_000 });
      const large = write(putOf("a", 4_000), as("bob"));
      const pipelined = Array.from({ length: 50 }, (_, at) => write(copy("a"), as("alice", `key ${at}`)));
      const [, ...results] = outcomes(large, ...pipelined);
      expect(results.slice(0, 2)).toEqual(["ok", "ok"]);
      expect(results.slice(4)).toMatchObject(Array.from({ length: 46 }, () => overRate));
    });
  }

  test("an unused branch is charged, because it is written to the Raft log", () => {
    const { set, outcomes, write } = start();
    set(prefix("a"), { writeBytesPerSecond: 1_000 });
    const large = [{ request: { case: "requestPut", value: putOf("a", 900).value } } as const];
    expect(outcomes(write({ case: "txn", value: { failure: large } }))).toEqual(["ok"]);
    expect(outcomes(write({ case: "txn", value: { failure: large } }))).toMatchObject([overRate]);
  });

  test("a write that is rejected after it entered the log is charged", () => {
    const { clock, set, outcomes, write } = start();
    set(prefix("a"), { writeBytesPerSecond: 1_000, bytes: 500 });
    expect(() => clock.settle(write(putOf("a", 300, 7n)))).toThrow("lease not found");
    expect(outcomes(write(putOf("a", 600)))).toMatchObject([{ limit: "bytes" }]);
    expect(outcomes(write(putOf("a", 300)))).toMatchObject([overRate]);
  });

  test("a delete is never rejected, but the values in its stored result are charged", () => {
    const { set, outcomes, write } = start();
    outcomes(write(putOf("a", 5_000)));
    set(prefix("a"), { writeBytesPerSecond: 1_000 });
    outcomes(write(putOf("a1", 900)));
    const remove = { case: "deleteRange", value: { key: bytes("a"), prevKv: true } } as const;
    expect(outcomes(write(remove, as("alice", "once")))).toEqual(["ok"]);
    expect(outcomes(write(putOf("a")))).toMatchObject([overRate]);
  });

  test("an idempotency key that has expired exempts nothing", () => {
    const { clock, set, outcomes, write } = start();
    set(prefix("a"), { writeBytesPerSecond: 1_000 });
    outcomes(write(putOf("a"), as("alice", "once")));
    clock.run(16 * 60_000);
    expect(outcomes(write(putOf("a", 900)), write(putOf("a", 900), as("alice", "once")))).toMatchObject([
      "ok",
      overRate,
    ]);
  });
});

test("a conditional delete is exempt from the request rate only if it reads nothing but a deleted key", () => {
  const { set, outcomes, write, get } = start();
  set(user("alice"), { requestsPerSecond: 1 });
  const conditional = (compared: string, ...read: string[]) =>
    write({
      case: "txn",
      value: {
        compare: [{ key: bytes(compared), result: 1 }],
        success: [{ request: { case: "requestDeleteRange", value: { key: bytes("a") } } }],
        failure: read.map((key) => ({ request: { case: "requestRange", value: rangeOf(key) } })),
      },
    });
  const overRate = { limit: "requestsPerSecond" };
  outcomes(get("a"));
  expect(
    outcomes(conditional("a", "a"), conditional("a", "b"), conditional("a", "a", "a"), conditional("b")),
  ).toMatchObject(["ok", overRate, overRate, overRate]);
});

test("reads of leases count against the request rate", () => {
  const { member, set, outcomes, get } = start();
  const [lease, browser] = [new LeaseService(member), new LeaseBrowser(member)];
  set(user("alice"), { requestsPerSecond: 1 });
  outcomes(get("a"));
  const reads = [
    lease.leaseLeases({}, as("alice")),
    lease.describe(1n, 0, as("alice")),
    browser.select({ search: "", sort: "granted", descending: false }, as("alice")),
    browser.queueNames("", 10, as("alice")),
  ];
  expect(outcomes(...reads)).toMatchObject(reads.map(() => ({ limit: "requestsPerSecond" })));
});

test("watches from a past revision are throttled to the request rate, and never rejected", () => {
  const { clock, member, set, outcomes, write } = start();
  outcomes(write(putOf("a")));
  set(user("alice"), { requestsPerSecond: 2 });
  const [stream, call] = [
    new FakeStream<typeof WatchRequestSchema, typeof WatchResponseSchema>(),
    as("alice"),
  ];
  const ended = Promise.allSettled([new WatchService(watchBackendOf(member)).watch(stream, call)]);
  for (const startRevision of [0n, 0n, 0n, 1n, 1n, 1n, 1n, 1n]) {
    const value = { key: bytes("a"), startRevision };
    stream.push(create(WatchRequestSchema, { requestUnion: { case: "createRequest", value } }));
  }
  const createdAfter = (durationMs: number): number => {
    clock.run(durationMs);
    const answers = stream.sent.map((answer) => decodeAnswer(WatchResponseSchema, answer));
    return answers.filter(({ created, canceled }) => created && !canceled).length;
  };
  expect([100, 500, 1_000].map(createdAfter)).toEqual([5, 6, 8]);
  call.cancel();
  clock.settle(ended);
});

test("a rejected lock or campaign does not leave the lease that was granted for it", () => {
  const { member, kv, set, outcomes } = start();
  const backends = [backendOf(member, kv), watchBackendOf(member)] as const;
  set(prefix("l/"), { keys: 0 });
  const name = bytes("l");
  expect(
    outcomes(
      new LockService(...backends).lock(create(LockRequestSchema, { name }), as("alice")),
      new ElectionService(...backends).campaign(create(CampaignRequestSchema, { name }), as("alice")),
    ),
  ).toMatchObject([{ limit: "keys" }, { limit: "keys" }]);
  expect(member.state.leases.size).toBe(0);
});

test("above every limit, deletes, revocations and keep-alives work, and root removes the quota", () => {
  const { clock, member, service, set, outcomes, write, get } = start();
  outcomes(write(grantOf(1n)), write(putOf("a1")), write(putOf("a2")));
  for (const target of [user("root"), prefix("a")])
    set(target, { requestsPerSecond: 1, leases: 0, watches: 0 });
  const conditional = (read: string) =>
    write(
      {
        case: "txn",
        value: {
          success: [{ request: { case: "requestDeleteRange", value: { key: bytes("a2") } } }],
          failure: [{ request: { case: "requestRange", value: rangeOf("a2", read) } }],
        },
      },
      as("root"),
    );
  expect(outcomes(get("a1", "root"), get("a1", "root"))).toMatchObject([
    "ok",
    { limit: "requestsPerSecond" },
  ]);
  expect(
    outcomes(
      conditional("b"),
      conditional(""),
      Promise.resolve(member.renewals.renew(1n)),
      write({ case: "deleteRange", value: { key: bytes("a1") } }, as("root")),
      write({ case: "leaseRevoke", value: { id: 1n } }, as("root")),
    ),
  ).toMatchObject([{ limit: "requestsPerSecond" }, "ok", "ok", "ok", "ok"]);
  expect(clock.settle(service.remove(user("root"), as("root")))).toBe(true);
});

test("a user's leases are limited in the whole cluster, also when grants are concurrent or repeated", () => {
  const { clock, set, outcomes, write } = start(3);
  set(user("alice"), { leases: 2 });
  const full = { limit: "leases", figures: { max: 2, usage: 2, requested: 1 } };
  const grants = [write(grantOf(1n), as("alice", "once")), write(grantOf(2n)), write(grantOf(3n))];
  expect(outcomes(...grants)).toMatchObject(["ok", "ok", full]);
  clock.run(500);
  const [follower] = cluster.followers();
  expect(outcomes(write(grantOf(3n), as("alice"), follower))).toMatchObject([full]);
  expect(outcomes(write(grantOf(4n), as("alice", "once")))).toEqual(["ok"]);
  outcomes(write({ case: "leaseRevoke", value: { id: 1n } }));
  expect(outcomes(write(grantOf(3n)))).toEqual(["ok"]);
});

test("a prefix limits the distinct leases of its keys", () => {
  const { set, outcomes, write } = start();
  outcomes(write(grantOf(1n)), write(grantOf(2n)), write(putOf("a1", 0, 1n)));
  expect(set(prefix("a"), { leases: 1 }).quota.usage.leases).toBe(1);
  expect(
    outcomes(write(putOf("a2", 0, 1n)), write(putOf("a3", 0, 2n)), write(putOf("b", 0, 2n))),
  ).toMatchObject(["ok", { limit: "leases" }, "ok"]);
});

test("watches that predate the quota count, and an excess watch waits before it is rejected", () => {
  const { clock, member, set, list } = start();
  const service = new WatchService(watchBackendOf(member));
  const [stream, call] = [
    new FakeStream<typeof WatchRequestSchema, typeof WatchResponseSchema>(),
    as("alice"),
  ];
  const refused: QuotaBreach[] = [];
  const ended = Promise.allSettled([service.watch(stream, call, ({ breach }) => refused.push(breach))]);
  const watch = (key: string): void => {
    stream.push(
      create(WatchRequestSchema, { requestUnion: { case: "createRequest", value: { key: bytes(key) } } }),
    );
    clock.run(10);
  };
  const counts = () => list().quotas.map(({ usage }) => usage.watches);
  for (const key of ["a1", "a2", "b"]) watch(key);
  set(prefix("a"), { watches: 2 });
  set(user("alice"), { watches: 10 });
  watch("a3");
  expect(stream.sent).toHaveLength(3);
  clock.run(500);
  expect(refused).toEqual([
    { target: prefix("a"), limit: "watches", figures: { max: 2, usage: 2, requested: 1 } },
  ]);
  stream.push(
    create(WatchRequestSchema, { requestUnion: { case: "cancelRequest", value: { watchId: 0n } } }),
  );
  watch("a3");
  expect([refused.length, counts()]).toEqual([1, [2, 3]]);
  call.cancel();
  clock.settle(ended);
  expect(counts()).toEqual([0, 0]);
});

test("a watch that waits for its quota delays only later creates and requests that refer to them", () => {
  const { clock, member, set } = start();
  const [stream, call] = [
    new FakeStream<typeof WatchRequestSchema, typeof WatchResponseSchema>(),
    as("alice"),
  ];
  const ended = Promise.allSettled([new WatchService(watchBackendOf(member)).watch(stream, call)]);
  const send = (requestUnion: NonNullable<MessageInitShape<typeof WatchRequestSchema>["requestUnion"]>) =>
    stream.push(create(WatchRequestSchema, { requestUnion }));
  const watch = (key: string, watchId: bigint) =>
    send({ case: "createRequest", value: { key: bytes(key), watchId } });
  const cancel = (watchId: bigint) => send({ case: "cancelRequest", value: { watchId } });
  const answersIn = (durationMs: number): string[] => {
    clock.run(durationMs);
    return stream.sent.splice(0).map((answer) => {
      const { watchId, created, canceled } = decodeAnswer(WatchResponseSchema, answer);
      return created && canceled
        ? "refused"
        : `${created ? "created" : canceled ? "canceled" : "progress"} ${watchId}`;
    });
  };
  set(prefix("a"), { watches: 1 });
  watch("a", 1n);
  watch("b", 2n);
  watch("a", 3n);
  watch("a", 4n);
  watch("b", 5n);
  cancel(5n);
  cancel(2n);
  send({ case: "progressRequest", value: {} });
  expect(answersIn(10)).toEqual(["created 1", "created 2", "canceled 2", "progress -1"]);
  expect(answersIn(500)).toEqual(["refused", "refused", "created 5", "canceled 5"]);
  watch("a", 6n);
  cancel(1n);
  expect(answersIn(10)).toEqual(["canceled 1", "created 6"]);
  // Only a limited number of requests wait, but none is lost.
  for (let i = 0; i < 40; i++) watch("a", 7n);
  expect(answersIn(600).length).toBeLessThan(40);
  expect(answersIn(2_000)).toContain("refused");
  call.cancel();
  clock.settle(ended);
});

test("a lock is one request, and a full prefix refuses new waiters with ResourceExhausted", () => {
  const { clock, member, kv, set, outcomes, write } = start();
  const locks = new LockService(backendOf(member, kv), watchBackendOf(member));
  const lock = (name: string) => locks.lock(create(LockRequestSchema, { name: bytes("l") }), as(name));
  set(prefix("l/"), { keys: 2 });
  set(user("bob"), { requestsPerSecond: 1 });
  const { key } = clock.settle(lock("alice"));
  const waiting = lock("bob");
  clock.run(100);
  expect(outcomes(lock("carol"))).toMatchObject([{ limit: "keys" }]);
  expect(outcomes(write({ case: "deleteRange", value: { key } }), waiting)).toEqual(["ok", "ok"]);
});

test("warn-only mode rejects nothing, and the list shows who exceeds a limit on which member", () => {
  const { clock, set, list, outcomes, write } = start(3);
  set(prefix("a"), { keys: 1, requestsPerSecond: 1, warnOnly: true });
  clock.run(500);
  const follower = cluster.followers()[0]!;
  const writes = ["a1", "a2", "a3"].map((key) => write(putOf(key), as("alice"), follower));
  expect(outcomes(...writes)).toEqual(["ok", "ok", "ok"]);
  expect(list()).toMatchObject({
    unreachable: [],
    quotas: [
      {
        state: "exceeded",
        usage: { keys: 3 },
        exceeded: 2,
        throttled: [
          {
            member: follower.options.name,
            user: "alice",
            address: "192.0.2.1",
            limit: "requestsPerSecond",
            count: 2,
          },
        ],
      },
    ],
  });
  cluster.crash(cluster.node(follower.id));
  expect(list().unreachable).toEqual([follower.options.name]);
});

test("80% usage causes a warning, and recovery is reported after a minute", () => {
  const { clock, member, set, outcomes, write } = start();
  const after = (valueBytes: number, durationMs = 2_000) => {
    outcomes(write(putOf("a", valueBytes)));
    clock.run(durationMs);
    return member.quotaMonitor.findings.map(({ text }) => text);
  };
  set(prefix("a"), { bytes: 100 });
  expect(after(78)).toEqual([]);
  expect(after(79)).toEqual(['Quota on prefix "a" is at 80 %: 80 of 100 bytes']);
  expect(after(200)).toEqual([
    'Quota on prefix "a" is exhausted: 80 of 100 bytes; requests that exceed it are rejected',
  ]);
  expect(after(0, 125_000)).toEqual([]);
  expect(member.quotaMonitor.events.map(({ state }) => state)).toEqual(["ok", "exceeded", "warning"]);
});
