/** Tests how a large setup file is stored once a majority has agreed on it. */
import { expect, test } from "bun:test";
import { hash } from "node:crypto";
import { agreedSetupKind, listedMax } from "../../../state/setup";
import type { Setup } from "../setup";
import { expectDiffering, expectStatus, rollOut, startedWith } from "./test-support";

/** Names that do not compress. */
const namesOf = (length: number, kind: string): string[] =>
  Array.from({ length }, (_, at) => hash("sha256", `${kind} ${at}`, "base64url"));

test("a large file is stored in several parts, and a smaller one removes its objects and the parts", async () => {
  const roles = namesOf(100, "role");
  const users = namesOf(1_000, "user").map((name) => ({ name, noPassword: true, roles: roles.slice(0, 5) }));
  const large: Setup = {
    roles: roles.map((name) => ({ name })),
    users,
    quotas: namesOf(listedMax, "quota").map((prefix) => ({ prefix, keys: 1 })),
  };
  const scene = await startedWith(large);
  const [node] = scene.cluster.nodes;
  const parts = () => scene.member.state.namedRecords.count(agreedSetupKind);
  expect(parts()).toBeGreaterThan(2);
  await expectDiffering(scene, "");
  // The record behind `setup-access` is too small for all the quotas, but none may be reported as removed.
  await expectStatus(scene, node!, "verified", "setup-access");

  await scene.apply({ users: users.slice(0, 52).map((one) => ({ ...one, roles: [] })) });
  await expectStatus(scene, node!, `user "${users[49]!.name}" and 2 more.`);

  await rollOut(scene, {});
  const { auth, quotas } = scene.member.state;
  expect([parts(), auth.userNames(), auth.roleNames(), [...quotas.all()]]).toEqual([1, [], [], []]);
});
