import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { refuse } from "../../base/errors";
import { UserSchema } from "../../proto/gen/etcd/auth_pb";
import type { AuthContents } from "../../state/auth/auth-table";
import type { Findings } from "../../state/standby/record";
import { nameOf } from "../etcd-users";
import { AccessCopier } from "./access";
import type { StandbyHost } from "./host";
import type { Session } from "./session";

type Grants = Record<string, string[]>;

/** A standby with the users `own`, whose source has the users `theirs` and one role. */
function sceneOf(own: Grants, hasUsers: boolean, theirs: Grants, sourceRevision = 5) {
  const users = Object.entries(own).map(([name, roles]) =>
    create(UserSchema, { name: Buffer.from(name), roles }),
  );
  let auth: AuthContents = { enabled: true, revision: 1n, users, roles: [] };
  const record: Findings = {
    access: { version: "1", revision: 1, isEnabled: hasUsers, hasUsers, verifiedUsers: [] },
  };
  const scene = { isCompacted: false };
  const answers: Record<string, (name: string) => unknown> = {
    authStatus: () => ({ enabled: hasUsers, authRevision: 2n }),
    userList: () => ({ users: Object.keys(theirs) }),
    userGet: (name) => ({ roles: theirs[name] }),
    roleList: () => ({ roles: ["test"] }),
    roleGet: () => ({ perm: [] }),
    range: () => (scene.isCompacted ? Promise.reject(refuse("compacted")) : {}),
  };
  const call = async (method: string, { name = "" }) => answers[method]!(name);
  const status = async () => ({ revision: sourceRevision });
  const source = { call, callIfKnown: call, status, generations: async () => [], options: {} };
  const session = { source, control: source, target: { revision: 5 } } as unknown as Session;
  const copier = new AccessCopier({
    view: async () => ({ record, revision: 5, nowMs: 0 }),
    auth: async () => auth,
    async save(findings: Findings, saved = auth) {
      Object.assign(record, findings);
      auth = saved;
    },
  } as unknown as StandbyHost);
  return async (isCompacted: boolean): Promise<Grants> => {
    scene.isCompacted = isCompacted;
    await copier.trustSource(session);
    return Object.fromEntries(auth.users.map((user) => [nameOf(user), user.roles]));
  };
}

test("a source that may have been restored only removes access, until its history is checked", async () => {
  const theirs = { root: ["root"], app: ["root"], fired: ["root"] };
  const copy = sceneOf({ root: ["root"], app: ["test"], hired: [] }, true, theirs);
  expect(await copy(true)).toEqual({ root: ["root"], app: [] });
  expect(await copy(false)).toEqual(theirs);
});

test("a source whose revision has gone back removes no access", async () => {
  const own = { root: ["root"], app: ["test"] };
  expect(await sceneOf(own, true, { root: ["root"] }, 4)(true)).toEqual(own);
});

test("a source with only roles does not replace the standby's own users", async () => {
  const own = { root: ["root"], apiserver: ["root"] };
  expect(await sceneOf(own, false, {})(false)).toEqual(own);
});
