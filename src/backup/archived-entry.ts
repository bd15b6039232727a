/** What the archive stores of a Raft log entry. */
import { emptyBytes } from "../base/bytes";
import type { Entry } from "../consensus/types";
import { decodeCommand } from "../member/requests/command-codec";
import type { Command } from "../proto/gen/keelson/command_pb";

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
 */
export function archivedData({ data }: Entry, command: Command | undefined): Uint8Array {
  if (command === undefined) return emptyBytes;
  const { operation } = command;
  return operation.case === "auth" && operation.value.change.case === "login" ? emptyBytes : data;
}
