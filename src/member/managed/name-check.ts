/** Detects a data directory that was attached to another member of the same cluster. */
import type { MemberId } from "../../base/ids";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";

export class NameTakenError extends Error {
  override readonly name = "NameTakenError";
}

/** A member may change its name, but not to that of another one: a repair finds the id to replace by name and URL. */
export function nameConflict(
  self: MemberId,
  { name, dataDirectory }: { readonly name: string; readonly dataDirectory: string },
  members: readonly MemberRecord[],
): NameTakenError | undefined {
  const stored = members.find(({ ID }) => ID === self)?.name ?? "";
  if (stored === "" || stored === name || !members.some((other) => other.name === name)) return undefined;
  return new NameTakenError(
    `${dataDirectory} contains the data of ${stored}, but this member is ${name}; if volumes were swapped, ` +
      `move this one back to ${stored} and restart`,
  );
}
