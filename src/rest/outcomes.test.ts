/** Tests writes that consist of several steps: what the client is told if a later step fails. */
import { describe, expect, test } from "bun:test";
import { ownCall } from "../api/plain-call";
import { InvariantError } from "../base/assert";
import { refuse } from "../base/errors";
import { CapturingLogger } from "../base/test-support";
import { Jobs } from "../service/jobs";
import { LockService } from "../service/locks/lock";
import { FakeBackend } from "../service/test-support";
import { RestApi } from "./rest";
import type { ApiServices } from "../service/services";

async function ask(
  services: object,
  method: string,
  target: string,
  body?: object,
): Promise<{ status: number; document: { outcome?: string; etcd?: { message: string } } }> {
  const api = new RestApi({ services: services as ApiServices, log: new CapturingLogger() });
  const text = body === undefined ? "" : JSON.stringify(body);
  const headers: Record<string, string> = {
    "content-type": "application/json",
    "content-length": String(text.length),
  };
  const answer = await api.ask({
    method,
    target: `/api/v1${target}`,
    header: (name) => headers[name],
    readBody: () => Buffer.from(text),
    onClose() {},
  });
  return {
    status: answer.status,
    document: JSON.parse(String(answer.body)) as { outcome?: string; etcd?: { message: string } },
  };
}

const noLeader = (): Promise<never> => Promise.reject(refuse("noLeader"));
const header = { revision: 7n };
const granted = { leaseGrant: () => Promise.resolve({ ID: 5n, TTL: 60n, header }) };

describe("the outcome of a failed write", () => {
  test("a compaction does not start if no job slot is free", async () => {
    const jobs = new Jobs("j", () => 0);
    for (let at = 0; at < 4; at++) jobs.start("long", ownCall, () => new Promise(() => {}));
    let compactions = 0;
    const kv = {
      compact: () => {
        compactions++;
        return Promise.resolve({});
      },
      compactionFinished: () => Promise.resolve(),
    };
    const store = { revision: 9, compactedRevision: -1 };
    const refused = await ask({ kv, jobs, store }, "POST", "/maintenance/compact", {});
    expect(refused).toMatchObject({ status: 429, document: { outcome: "not-applied" } });
    expect(compactions).toBe(0);
    const room = { kv, jobs: new Jobs("k", () => 0), store };
    expect((await ask(room, "POST", "/maintenance/compact", {})).status).toBe(202);
    expect(compactions).toBe(1);
    const future = { ...room, kv: { ...kv, compact: () => Promise.reject(refuse("futureRev")) } };
    expect(await ask(future, "POST", "/maintenance/compact", {})).toMatchObject({
      status: 400,
      document: { outcome: "not-applied" },
    });
  });

  test("the outcome is unknown if a lock was released but its lease could not be revoked", async () => {
    const lease = { leaseRevoke: noLeader };
    const released = { deleteRange: () => Promise.resolve({ header, deleted: 1n }) };
    const nothing = { deleteRange: () => Promise.resolve({ header, deleted: 0n }) };
    const path = "/locks/a?lease=5&revoke";
    expect((await ask({ kv: released, lease }, "DELETE", path)).document.outcome).toBe("unknown");
    expect((await ask({ kv: nothing, lease }, "DELETE", path)).document.outcome).toBe("not-applied");
  });

  /** Asks for the free lock "a". Its key is written, but then the lease's renewal and the named operations fail. */
  function acquire(body: object, renew: () => Promise<number>, ...failing: string[]) {
    const backend = new FakeBackend();
    backend.lease(5n);
    backend.before = () => {
      if (backend.keys.length > 0 && failing.includes("delete")) throw refuse("noLeader");
    };
    const leaseRevoke = failing.includes("revoke") ? noLeader : () => Promise.resolve({ header });
    const services = { lock: new LockService(backend, backend), lease: { ...granted, renew, leaseRevoke } };
    return ask(services, "POST", "/locks/a", body);
  }

  test("after a failure to renew an acquired lock, it may be held unless its key or lease was removed", async () => {
    const outcome = async (body: object, ...failing: string[]): Promise<string | undefined> =>
      (await acquire(body, noLeader, ...failing)).document.outcome;
    expect(await outcome({})).toBe("not-applied");
    expect(await outcome({}, "revoke")).toBe("unknown");
    expect(await outcome({ lease: "5" })).toBe("not-applied");
    expect(await outcome({ lease: "5" }, "delete")).toBe("unknown");
  });

  test("a lease that expires before the response is reported as such, not as a server error", async () => {
    const expired = await acquire({ lease: "5" }, () => Promise.resolve(0), "delete");
    expect(expired).toMatchObject({ status: 404, document: { outcome: "not-applied" } });
  });

  test("a transaction with too many operations is rejected before it is built", async () => {
    let asked = 0;
    const kv = {
      txnOpsMax: 128,
      txnResponse: () => {
        asked++;
        return noLeader();
      },
    };
    const many = Array.from({ length: 129 }, (_, at) => ({ get: { key: String(at) } }));
    for (const body of [{ then: many }, { else: many }, { then: [{ txn: { then: many } }] }]) {
      const refused = await ask({ kv }, "POST", "/txn", body);
      expect(refused).toMatchObject({
        status: 400,
        document: {
          outcome: "not-applied",
          etcd: { message: expect.stringContaining("too many operations") },
        },
      });
    }
    expect(asked).toBe(0);
    await ask({ kv }, "POST", "/txn", { then: many.slice(1) });
    expect(asked).toBe(1);
  });

  test("the outcome is unknown if only some of the alarms were disarmed", async () => {
    let asked = 0;
    const alarms = [
      { alarm: 1, memberID: 1n },
      { alarm: 1, memberID: 2n },
    ];
    const maintenance = { alarm: () => (++asked < 3 ? Promise.resolve({ alarms }) : noLeader()) };
    expect((await ask({ maintenance }, "DELETE", "/alarms/nospace")).document.outcome).toBe("unknown");
  });
});

describe("an aborted stream", () => {
  const listing = (failure: Error): object => ({
    kv: {
      range: () => Promise.resolve({ header, count: 2n, kvs: [] }),
      rangeStream: async (stream: { send(message: object): boolean }) => {
        stream.send({
          rangeResponse: { kvs: [{ key: Buffer.from("a"), value: Buffer.from("b"), lease: 0n }] },
        });
        await Promise.resolve();
        throw failure;
      },
    },
  });
  const streamed = async (failure: Error): Promise<{ logged: number; fatal: number; failed: boolean }> => {
    const log = new CapturingLogger();
    let fatal = 0;
    const api = new RestApi({
      services: listing(failure) as ApiServices,
      log,
      onFatal: () => void fatal++,
    });
    const { body } = await api.ask({
      method: "GET",
      target: "/api/v1/keys",
      header: () => undefined,
      readBody: () => Buffer.alloc(0),
      onClose() {},
    });
    if (typeof body !== "function") throw new Error("the list is not streamed");
    const writer = { write: () => true, drained: () => Promise.resolve(), over: false };
    const failed = await body(writer).then(
      () => false,
      () => true,
    );
    return { logged: log.lines.length, fatal, failed };
  };

  test("logs the reason, and exits the process on a broken invariant", async () => {
    expect(await streamed(new Error("a file is gone"))).toEqual({ logged: 1, fatal: 0, failed: true });
    expect(await streamed(new InvariantError("impossible"))).toEqual({ logged: 1, fatal: 1, failed: true });
    expect(await streamed(refuse("compacted"))).toEqual({ logged: 0, fatal: 0, failed: true });
  });
});
