import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { Database } from "bun:sqlite";
import * as fc from "fast-check";
import { firstLevel, recordsLevel, strictAuthLevel, usersLevel } from "../../base/feature-level";
import { Permission_Type as Type } from "../../proto/gen/etcd/auth_pb";
import type { TxnRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { type AuthChangeSchema, CommandSchema } from "../../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../../storage/sqlite";
import type { ApplyResult } from "../results";
import { StateMachine } from "../state-machine";
import { bytes, type Operation, rangeOf, reopened } from "../test-support";
import { PermittedRanges } from "./permitted-ranges";

let database: Database;
let state: StateMachine;

beforeEach(() => {
  database = openStateDatabase(":memory:");
  state = StateMachine.open(database);
});
afterEach(() => database.close());

type Change = NonNullable<MessageInitShape<typeof AuthChangeSchema>["change"]>;
type CommandInit = MessageInitShape<typeof CommandSchema>;

/** Applies an operation as a log entry of this user. */
function as(user: string, operation: Operation, more: Omit<CommandInit, "$typeName"> = {}): string {
  const authRevision = user === "" ? 0n : state.auth.revision;
  const command = create(CommandSchema, { version: usersLevel, user, authRevision, ...more, operation });
  let applied = state.apply(state.appliedIndex + 1, 1, command);
  while (applied.pending) applied = state.resume();
  return nameOf(applied.result);
}

function nameOf(result: ApplyResult): string {
  return result.kind === "refused" ? result.name : result.kind;
}

const change = (made: Change, user = "root") => as(user, { case: "auth", value: { change: made } });
const put = (key: string, more = {}): Operation => ({ case: "put", value: { key: bytes(key), ...more } });

/** Users root and alice; alice may read and write b…c. */
function enable(): void {
  for (const name of ["root", "alice"]) change({ case: "userAdd", value: { name } });
  change({ case: "userGrantRole", value: { user: "root", role: "root" } });
  change({ case: "roleAdd", value: { name: "b" } });
  const perm = { permType: Type.READWRITE, key: bytes("b"), rangeEnd: bytes("c") };
  change({ case: "roleGrantPermission", value: { name: "b", perm } });
  change({ case: "userGrantRole", value: { user: "alice", role: "b" } });
  expect(change({ case: "enable", value: {} })).toBe("auth");
}

describe("from feature level 5 on", () => {
  const level = { version: strictAuthLevel };
  const compaction: Operation = { case: "compaction", value: { revision: 1n } };

  test.each<[Operation, string]>([
    [compaction, "compaction"],
    [{ case: "alarm", value: {} }, "alarm"],
    [{ case: "leaseCheckpoint", value: {} }, "lease-checkpoint"],
    [{ case: "publishMember", value: {} }, "publish"],
    [{ case: "updateMember", value: {} }, "memberNotFound"],
    [{ case: "clusterVersion", value: {} }, "cluster-version"],
    [{ case: "auth", value: { change: { case: "login", value: { name: "root" } } } }, "login"],
  ])("operation %# is denied to a user, but not to a member", (operation, result) => {
    enable();
    expect(as("alice", operation, level)).toBe("permissionDenied");
    expect(as("", operation, level)).toMatch(/^(?:userEmpty|permissionDenied)$/);
    expect(as("", operation, { ...level, byMember: true })).toBe(result);
  });

  test("older entries keep their results", () => {
    enable();
    expect(as("alice", compaction, { version: recordsLevel })).toBe("compaction");
    const authRevision = state.auth.revision;
    change({ case: "userChangePassword", value: { name: "root" } });
    expect(
      as("root", { case: "auth", value: { change: { case: "disable", value: {} } } }, { authRevision }),
    ).toBe("auth");
  });

  test("a lease requires authentication, and a certificate name does not count as a login", () => {
    enable();
    const grant: Operation = { case: "leaseGrant", value: { ID: 1n, TTL: 60n } };
    expect(as("", grant, level)).toBe("userEmpty");
    expect(as("root", compaction, { ...level, authRevision: 0n })).toBe("userEmpty");
    expect(as("alice", grant, level)).toBe("lease-grant");
  });

  test("a login from before a password change is refused, also after a restart", () => {
    enable();
    const old = { ...level, authRevision: state.auth.revision };
    const newPassword = (name: string): Operation => ({
      case: "auth",
      value: { change: { case: "userChangePassword", value: { name } } },
    });
    expect(as("root", newPassword("alice"), old)).toBe("auth");
    expect(as("root", newPassword("root"), old)).toBe("auth");
    state = reopened(state);
    expect(as("root", newPassword("root"), old)).toBe("authOldRevision");
    expect(as("root", newPassword("root"), level)).toBe("auth");
  });
});

describe("[E17] a log entry is authorized when it is applied", () => {
  test("using the permissions at its log index", () => {
    expect(as("", put("a"))).toBe("put");
    enable();
    expect(as("", put("b1"))).toBe("userEmpty");
    expect(as("alice", put("a"))).toBe("permissionDenied");
    expect(as("alice", put("b1"))).toBe("put");
    const authRevision = state.auth.revision;
    change({ case: "userRevokeRole", value: { name: "alice", role: "b" } });
    expect(as("alice", put("b1"), { authRevision })).toBe("authOldRevision");
    expect(as("alice", put("b1"))).toBe("permissionDenied");
    change({ case: "disable", value: {} });
    expect(as("", put("a"))).toBe("put");
  });

  test("even if the proposing member did not yet know that authentication was enabled", () => {
    enable();
    expect(as("", put("a"), { version: firstLevel })).toBe("userEmpty");
  });

  test("except for members' internal proposals", () => {
    enable();
    as("root", { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
    as("root", put("z", { lease: 7n }));
    expect(as("alice", { case: "leaseRevoke", value: { id: 7n } })).toBe("permissionDenied");
    expect(as("", { case: "leaseRevoke", value: { id: 7n, expiredInTerm: 1n } })).toBe("lease-revoke");
    expect(state.keys.range(rangeOf("z")).count).toBe(0);
  });

  test("even if it repeats a write whose result is stored", () => {
    enable();
    const more = { idempotencyKey: bytes("k"), requestHash: bytes("h"), proposedAtMs: 1_000n };
    expect(as("root", put("a", { prevKv: true }), more)).toBe("put");
    expect(as("alice", put("a", { prevKv: true }), more)).toBe("permissionDenied");
    expect(as("root", put("a", { prevKv: true }), more)).toBe("put");
  });

  test("including each change to users", () => {
    enable();
    expect(change({ case: "roleAdd", value: { name: "x" } }, "alice")).toBe("permissionDenied");
    expect(change({ case: "disable", value: {} }, "")).toBe("userEmpty");
    expect(change({ case: "userDelete", value: { name: "root" } })).toBe("invalidAuthMgmt");
    expect(change({ case: "login", value: { name: "alice", tokenPrefix: "t" } }, "")).toBe("login");
  });
});

describe("[E17] known etcd vulnerabilities are fixed", () => {
  type Op = NonNullable<MessageInitShape<typeof TxnRequestSchema>["success"]>[number];
  const txn = (value: MessageInitShape<typeof TxnRequestSchema>): Operation => ({ case: "txn", value });
  const inner = (success: Op[]): Op => ({ request: { case: "requestTxn", value: { success } } });
  const putting = (key: string, more = {}): Op => ({
    request: { case: "requestPut", value: { key: bytes(key), ...more } },
  });

  beforeEach(() => {
    enable();
    as("root", { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
    as("root", put("z", { lease: 7n }));
    change({ case: "roleAdd", value: { name: "w" } });
    change({
      case: "roleGrantPermission",
      value: { name: "w", perm: { permType: Type.WRITE, key: bytes("w") } },
    });
    change({ case: "userGrantRole", value: { user: "alice", role: "w" } });
  });

  const cases: readonly (readonly [string, Operation])[] = [
    ["CVE-2026-33343: a put in a nested txn", txn({ success: [inner([inner([putting("a")])])] })],
    [
      "CVE-2026-33343: a comparison in a nested txn",
      txn({ failure: [{ request: { case: "requestTxn", value: { compare: [{ key: bytes("a") }] } } }] }),
    ],
    ["#21681: the previous value of a write-only key", put("w", { prevKv: true })],
    ["#21681: the same in a txn", txn({ success: [putting("w", { prevKv: true })] })],
    ["#21685: a key attached to another user's lease", put("b", { lease: 7n })],
    ["#21685: the same in a txn", txn({ success: [inner([putting("b", { lease: 7n })])] })],
    [
      "a delete with the previous values",
      { case: "deleteRange", value: { key: bytes("w"), rangeEnd: new Uint8Array(0), prevKv: true } },
    ],
  ];
  test.each(cases)("%s", (_name, operation) => {
    expect(as("alice", operation)).toBe("permissionDenied");
    expect(as("root", operation)).not.toBe("permissionDenied");
  });

  test("GHSA-xg4h-6gfc-h4m8: a permission for one key does not cover the keys after it", () => {
    const alice = { user: "alice", authRevision: state.auth.revision };
    expect(state.auth.refusalOf(alice, { low: "w", high: "w\0" }, "write")).toBeUndefined();
    expect(state.auth.refusalOf(alice, { low: "w", high: undefined }, "write")).toBe("permissionDenied");
    expect(state.auth.refusalOf(alice, { low: "w", high: "w\0\0" }, "write")).toBe("permissionDenied");
  });
});

test("users, roles and the auth revision survive a restart, and so does their removal", () => {
  enable();
  change({ case: "roleAdd", value: { name: "gone\0ü" } });
  change({ case: "roleDelete", value: { role: "gone\0ü" } });
  const { revision } = state.auth;
  state.flush();
  state = StateMachine.open(database);
  expect([state.auth.enabled, state.auth.revision]).toEqual([true, revision]);
  expect([state.auth.userNames(), state.auth.roleNames()]).toEqual([["alice", "root"], ["b"]]);
  expect(as("alice", put("b1"))).toBe("put");
  expect(as("alice", put("a"))).toBe("permissionDenied");
});

test("members without user support cannot participate while users exist", () => {
  expect(state.featureLevel).toBe(firstLevel);
  enable();
  expect(state.featureLevel).toBe(usersLevel);
});

test("a permission that is granted again replaces the earlier one", () => {
  enable();
  for (const [permType, rangeEnd] of [
    [Type.READWRITE, "x"],
    [Type.READWRITE, "y"],
    [Type.READ, "y"],
  ] as const) {
    const perm = { permType, key: bytes("w"), rangeEnd: bytes(rangeEnd) };
    change({ case: "roleGrantPermission", value: { name: "b", perm } });
  }
  expect(state.auth.permissionsOf("b")?.map(({ permType }) => permType)).toEqual([
    Type.READWRITE,
    Type.READWRITE,
    Type.READ,
  ]);
  expect(as("alice", put("x5"))).toBe("permissionDenied");
});

test("permitted ranges cover exactly their union", async () => {
  const place = fc.integer({ min: 0, max: 9 });
  const range = fc.tuple(place, fc.option(place, { nil: undefined }));
  const bounds = ([low, high]: readonly [number, number | undefined]) => ({
    low: String(low),
    high: high === undefined ? undefined : String(high),
  });
  /** Keys are whole numbers; 10 stands for all that follow. */
  const holds = ([low, high]: readonly [number, number | undefined], key: number) =>
    key >= low && (high === undefined || key < high);
  await fc.assert(
    fc.property(fc.array(range), range, (permitted, asked) => {
      fc.pre(asked[1] === undefined || asked[0] < asked[1]);
      const valid = permitted.filter(([low, high]) => high === undefined || low < high);
      const keys = Array.from({ length: 11 }, (_, key) => key).filter((key) => holds(asked, key));
      const expected = keys.every((key) => valid.some((one) => holds(one, key)));
      expect(new PermittedRanges(valid.map(bounds)).covers(bounds(asked))).toBe(expected);
    }),
  );
});

test("a transaction checks the keys of a lease once, however many puts name it", () => {
  enable();
  as("root", { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
  for (let at = 0; at < 100; at++) as("alice", put(`b${at}`, { lease: 7n }));
  const success = Array.from({ length: 100 }, (_, at) => ({
    request: { case: "requestPut", value: { key: bytes(`bb${at}`), lease: 7n } } as const,
  }));
  const checks = spyOn(state.auth, "refusalOf");
  expect(as("alice", { case: "txn", value: { success } })).toBe("txn");
  expect(checks).toHaveBeenCalledTimes(200);
  as("root", put("x", { lease: 7n }));
  expect(as("alice", { case: "txn", value: { success } })).toBe("permissionDenied");
});
