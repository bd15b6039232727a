/**
 * Predicts the changes that a standby, or the target of a migration, refuses whoever asks. So they are neither offered nor
 * started as jobs. The state machine still decides when it applies a command.
 */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { RefusalName } from "../base/errors";
import type { MemberWith } from "../member/member";
import { type Command, CommandSchema } from "../proto/gen/keelson/command_pb";
import { refusalOnStandby } from "../state/standby/rules";

/** "keys" includes leases. "root" is root's password and the authentication setting, and "users" is all other access. */
export type Changed = "keys" | "users" | "root";

const commandOf = (operation: NonNullable<MessageInitShape<typeof CommandSchema>["operation"]>): Command =>
  create(CommandSchema, { operation });

const examples: Readonly<Record<Changed, Command>> = {
  keys: commandOf({ case: "put", value: {} }),
  users: commandOf({ case: "auth", value: { change: { case: "userDelete", value: {} } } }),
  root: commandOf({ case: "auth", value: { change: { case: "enable", value: {} } } }),
};

export function readOnlyRefusalOf({ state }: MemberWith<"state">, changed: Changed): RefusalName | undefined {
  if (state.standby.active !== undefined) return refusalOnStandby(state.standby.active, examples[changed]);
  return state.migration.isRunning && changed === "keys" ? "movingIn" : undefined;
}
