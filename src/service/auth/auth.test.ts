import { expect, test } from "bun:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { installed, lagging, lines, put } from "../../../test/sim/lagging";
import { World } from "../../../test/sim/world";
import { type AuthChangeSchema, CommandSchema } from "../../proto/gen/keelson/command_pb";
import { Access } from "./access";

test("[E17] a snapshot invalidates the tokens of users that it deletes or whose password it changes", () => {
  const { cluster, leader, follower, node } = lagging();
  cluster.network.heal();
  type Change = NonNullable<MessageInitShape<typeof AuthChangeSchema>["change"]>;
  const asRoot = () => ({ caller: { user: "root", authRevision: leader.state.auth.revision } });
  const change = (made: Change) => {
    const { operation } = create(CommandSchema, { operation: { case: "auth", value: { change: made } } });
    return cluster.clock.settle(leader.write(operation, "login", asRoot()));
  };
  const names = ["root", "gone", "changed", "same"];
  for (const name of names) change({ case: "userAdd", value: { name, hashedPassword: "aaaa" } });
  change({ case: "userGrantRole", value: { user: "root", role: "root" } });
  change({ case: "enable", value: {} });
  const access = new Access(follower, { tokenTtlMs: 3_600_000, jwt: undefined });
  const tokens = names.map((name) => change({ case: "login", value: { name, tokenPrefix: "t" } }).token);
  const holders = () => tokens.map((token) => access.identify({ token }).user);
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(holders()).toEqual(names);
  const others = cluster.running().filter((member) => member !== follower);
  cluster.network.part(
    [follower.id],
    others.map(({ id }) => id),
  );
  change({ case: "userDelete", value: { name: "gone" } });
  change({ case: "userChangePassword", value: { name: "changed", hashedPassword: "bbbb" } });
  // So much that the log does not keep these changes.
  for (let i = 0; i < 80; i++) {
    cluster.clock.settle(leader.write(put(`k${i}`, new Uint8Array(1_024)), "put", asRoot()));
  }
  cluster.clock.run(70_000);
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(lines(node, installed)).toBe(1);
  expect(holders()).toEqual(["root", "", "", "same"]);
});

test("a client certificate is audited as one login for each connection", () => {
  const world = new World(1);
  const member = world.start();
  const value = { change: { case: "userAdd", value: { name: "web", hashedPassword: "aaaa" } } } as const;
  world.clock.settle(
    member.write(create(CommandSchema, { operation: { case: "auth", value } }).operation, "auth"),
  );
  const logins: string[] = [];
  const access = new Access(member, {
    tokenTtlMs: 1_000,
    jwt: undefined,
    audit: { record: ({ caller, remote }, { kind }) => logins.push(`${kind} ${caller.user} ${remote}`) },
  });
  for (const remote of ["a:1", "a:2"]) {
    const credentials = { token: undefined, certificate: { commonName: "web", generation: undefined } };
    for (let request = 0; request < 2; request++) access.identify(credentials, { remote });
  }
  expect(logins).toEqual(["login web a:1", "login web a:2"]);
  world.clock.settle(member.stop());
});
