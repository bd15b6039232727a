import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { noAudit } from "../../api/audit";
import type { Call } from "../../api/call";
import { passwordRemovalLevel } from "../../base/feature-level";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { StandbyRequest_Action as Action, StandbyRequestSchema } from "../../proto/gen/keelson/move_pb";
import type { SourceAccess } from "../../state/standby/record";
import type { StandbyMember } from "./host";
import { StandbyTakeover } from "./takeover";

/** Resolves with the proposed commands. The source has changed its users since the passwords were copied. */
async function promote(login: string, changes: Partial<SourceAccess> = {}, level = passwordRemovalLevel) {
  const passwords = { version: "1", atMs: 0 };
  const access = { version: "2", revision: 2, hasUsers: true, passwords, verifiedUsers: ["own"], ...changes };
  const record = { role: "standby", takeover: { run: "a" }, confirmed: { untilMs: 0 }, access };
  const written: Command["operation"][] = [];
  const member = {
    state: {
      revision: 1,
      standby: { record, active: record },
      auth: { userNames: () => ["app", "own", "root"] },
    },
    reachesLevel: async (wanted: number) => wanted <= level,
    linearizable: async () => {},
    logTimeMs: () => 0,
    write: async (operation: Command["operation"]) => void written.push(operation),
  } as unknown as StandbyMember;
  const request = create(StandbyRequestSchema, {
    action: Action.RELEASE_WITHOUT_OLD_PASSWORDS,
    run: "a",
    login,
  });
  await new StandbyTakeover(member, noAudit, async () => "snapshot").handle(request, {} as Call);
  return written;
}

test.each<[string, string, Partial<SourceAccess>, string[]]>([
  ["all that are suspended", "", {}, ["app", "root"]],
  ["none with which the command logs in", "root", {}, ["app"]],
  ["none if they are current", "", { version: "1" }, []],
  ["those of etcd 3.4, which reports no change", "", { version: "1", revision: 0 }, ["app", "root"]],
])("a promotion without old passwords removes %s", async (_, login, changes, removedPasswords) => {
  expect(await promote(login, changes)).toMatchObject([
    { value: { change: { value: { removedPasswords } } } },
  ]);
});

test("passwords are not removed while a member may be unable to do that", async () => {
  expect(await promote("", {}, passwordRemovalLevel - 1).catch(String)).toContain("all members");
});
