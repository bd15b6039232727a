import { expect, test } from "bun:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { noAudit } from "../../api/audit";
import { ownCall } from "../../api/plain-call";
import { newestLevel, usersLevel } from "../../base/feature-level";
import { silentLogger } from "../../base/log";
import type { Raft } from "../../consensus/raft";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { lastMigrationKind } from "../../state/migration";
import { agreedSetupKind, baselineKind } from "../../state/setup";
import { RecordService } from "../records";
import { SetupService } from "./setup-service";
import { RequiredAuthentication } from "./required-authentication";

test.each([
  ["files", ""],
  ["migration", ""],
  ["files, listed", "old"],
  ["files, agreed", "old"],
  ["migration, changed", "new"],
  ["own", "old"],
])("--secure drops root's password only if it is an unconfirmed import: %s", (origin, expected) => {
  const world = new World(1);
  const member = world.start();
  world.clock.settle(member.reachesLevel(newestLevel));
  const setPassword = (kind: "userAdd" | "userChangePassword", hash: string, version = newestLevel): void => {
    const value = { change: { case: kind, value: { name: "root", hashedPassword: btoa(hash) } } };
    (member.raft as Raft).propose([
      toBinary(CommandSchema, create(CommandSchema, { version, operation: { case: "auth", value } })),
    ]);
    world.clock.settle(
      member.write({ case: "put", value: create(PutRequestSchema, { key: Buffer.from("a") }) }),
    );
  };
  // Entries imported from etcd's log are replayed at `usersLevel`.
  setPassword("userAdd", "old", origin.startsWith("files") ? usersLevel : newestLevel);
  const records = new RecordService(member);
  const migration = { source: "1", authRevision: Number(member.state.auth.revision), hasSourceUsers: true };
  if (origin.startsWith("migration"))
    world.clock.settle(records.put(lastMigrationKind, "last", migration, ownCall));
  if (origin.endsWith("listed"))
    world.clock.settle(records.put(baselineKind, "0", [{ id: "a", password: "old" }], ownCall));
  if (origin.endsWith("agreed")) {
    const agreed = JSON.stringify({ lasting: { users: [{ name: "root", password: "old" }] } });
    world.clock.settle(records.put(agreedSetupKind, "file 0", Bun.zstdCompressSync(agreed), ownCall));
  }
  if (origin.endsWith("changed")) setPassword("userChangePassword", "new");
  const setup = new SetupService({ member, audit: noAudit, bcryptCost: 4 });
  world.clock.settle(new RequiredAuthentication(member, setup, silentLogger).enabled(() => {}));
  expect(Buffer.from(member.state.auth.user("root")!.password).toString()).toBe(expected);
  world.clock.settle(member.stop());
});
