import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { noAudit } from "../../api/audit";
import { ownCall } from "../../api/plain-call";
import { newestLevel, usersLevel } from "../../base/feature-level";
import { silentLogger } from "../../base/log";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { lastMigrationKind } from "../../state/migration";
import { baselineKind } from "../../state/setup";
import { RecordService } from "../records";
import { SetupService } from "./setup-service";
import { RequiredAuthentication } from "./required-authentication";

test.each([
  ["files", ""],
  ["migration", ""],
  ["files, listed", "old"],
  ["migration, changed", "new"],
  ["own", "old"],
])("--secure drops root's password only if it is an unconfirmed import: %s", (origin, expected) => {
  const world = new World(1);
  // etcd's log is replayed at the level for users.
  let member = world.start({ newestLevel: origin.startsWith("files") ? usersLevel : newestLevel });
  const setPassword = (kind: "userAdd" | "userChangePassword", hash: string): void => {
    const value = { change: { case: kind, value: { name: "root", hashedPassword: btoa(hash) } } };
    world.clock.settle(
      member.write(create(CommandSchema, { operation: { case: "auth", value } }).operation, "auth"),
    );
  };
  world.clock.settle(member.reachesLevel(usersLevel));
  setPassword("userAdd", "old");
  world.clock.settle(member.stop());
  member = world.start();
  world.clock.settle(member.reachesLevel(newestLevel));
  const records = new RecordService(member);
  const migration = { source: "1", authRevision: Number(member.state.auth.revision), hasSourceUsers: true };
  if (origin.startsWith("migration"))
    world.clock.settle(records.put(lastMigrationKind, "last", migration, ownCall));
  if (origin.endsWith("listed"))
    world.clock.settle(records.put(baselineKind, "0", [{ id: "a", password: "old" }], ownCall));
  if (origin.endsWith("changed")) setPassword("userChangePassword", "new");
  const setup = new SetupService({ member, audit: noAudit, bcryptCost: 4 });
  world.clock.settle(new RequiredAuthentication(member, setup, silentLogger).enabled(() => {}));
  expect(Buffer.from(member.state.auth.user("root")!.password).toString()).toBe(expected);
  world.clock.settle(member.stop());
});
