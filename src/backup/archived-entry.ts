/** What the archive stores of a Raft log entry. */
import { emptyBytes } from "../base/bytes";
import type { Entry } from "../consensus/types";
import { decodeCommand, encodeCommand } from "../member/requests/command-codec";
import type { Command } from "../proto/gen/keelson/command_pb";
import { sessionKeyKind } from "../state/auth/session-records";
import { isLogin } from "../state/commands";

export function commandOf({ kind, data }: Entry): Command | undefined {
  return kind === "configuration" || data.length === 0 ? undefined : decodeCommand(data);
}

/**
 * Whether the command is a restore. A restore cannot be replayed from the archive, because its snapshot file is only on
 * the members' disks.
 */
export function replacesStore(command: Command | undefined): boolean {
  return command?.operation.case === "restore";
}

/**
 * Returns the data to archive for an entry. Two kinds of entry are archived without their data:
 * - logins, because they contain a valid token
 * - membership changes, because a restored cluster has different members
 *
 * A session key is archived as an empty record, so that later records get the same versions in a replay.
 */
export function archivedData({ data }: Entry, command: Command | undefined): Uint8Array {
  if (command === undefined) return emptyBytes;
  const { operation } = command;
  if (operation.case === "record" && operation.value.kind === sessionKeyKind.id)
    return encodeCommand({
      ...command,
      operation: { case: "record", value: { ...operation.value, value: "" } },
    });
  return isLogin(command) ? emptyBytes : data;
}
