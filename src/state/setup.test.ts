import { afterEach, beforeEach, expect, test } from "bun:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Database } from "bun:sqlite";
import { singleSignOnLevel, strictAuthLevel } from "../base/feature-level";
import type { SetupChangeSchema } from "../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../storage/sqlite";
import { StateMachine } from "./state-machine";
import { apply, bytes, noteKind, reopened } from "./test-support";

type Change = Exclude<MessageInitShape<typeof SetupChangeSchema>, { $typeName: string }>;

let database: Database;
let state: StateMachine;

const user = (name: string, ...roles: string[]) => ({ name: bytes(name), password: bytes("hash"), roles });
const note = { kind: noteKind.id, name: "n", value: "v", ifVersion: 0n };

function setup(change: Change, by = "root", version = strictAuthLevel): string {
  const { revision } = state.auth;
  const envelope = { version, user: by, authRevision: by === "" ? 0n : revision };
  const { result } = apply(
    state,
    { case: "setup", value: { ifAuthRevision: revision, ...change } },
    1,
    envelope,
  );
  return result.kind === "refused" ? result.name : "applied";
}

beforeEach(() => {
  database = openStateDatabase(":memory:");
  state = StateMachine.open(database);
  expect(setup({ users: [user("root", "root"), user("web")], authEnabled: true }, "")).toBe("applied");
});
afterEach(() => database.close());

test.each<[string, Change, string]>([
  ["userEmpty", {}, ""],
  ["permissionDenied", {}, "web"],
  ["recordChanged", { ifAuthRevision: 1n }, "root"],
  ["recordChanged", { records: [note, { ...note, name: "other", ifVersion: 7n }] }, "root"],
  ["invalidAuthMgmt", { deletedUsers: ["root"] }, "root"],
  ["olderMembers", { issuers: { list: [{ name: "corp" }] } }, "root"],
  ["rootRoleNotExist", { users: [user("root")] }, "root"],
])("a setup that is refused with %s changes nothing", (refusal, change, by) => {
  expect(setup({ roles: [{ name: bytes("new") }], records: [note], ...change }, by)).toBe(refusal);
  expect([state.auth.revision, state.auth.roleNames(), state.namedRecords.version]).toEqual([2n, [], 0]);
});

test("all changes are stored, and only those of users and roles raise the auth revision", () => {
  setup({ records: [note] });
  expect(state.auth.revision).toBe(2n);
  setup({ users: [user("web", "root"), user("new")] });
  const { auth, namedRecords } = reopened(state);
  expect([auth.enabled, auth.revision, auth.user("web")!.roles]).toEqual([true, 3n, ["root"]]);
  expect(["web", "new"].map((name) => auth.passwordRevisionOf(name))).toEqual([2n, 3n]);
  expect(namedRecords.get(noteKind, "n")?.value).toBe("v");
});

test("a change of issuers is stored, and refuses what a subject proposed before it", () => {
  expect(setup({ issuers: { list: [{ name: "corp" }] } }, "root", singleSignOnLevel)).toBe("applied");
  state = reopened(state);
  const { auth } = state;
  expect([auth.revision, auth.issuersRevision, auth.issuers.map(({ name }) => name)]).toEqual([
    3n,
    3n,
    ["corp"],
  ]);
  const addRole = (authRevision: bigint) => {
    const operation = {
      case: "auth",
      value: { change: { case: "roleAdd", value: { name: "new" } } },
    } as const;
    const envelope = { version: singleSignOnLevel, user: "root", subject: "corp:alice", authRevision };
    return apply(state, operation, 1, envelope).result;
  };
  expect(addRole(2n)).toMatchObject({ kind: "refused", name: "authOldRevision" });
  expect(addRole(3n)).toMatchObject({ kind: "auth" });
});
