/** Proposes a change of a named record. */
import { refuse } from "../../base/errors";
import { recordsLevel } from "../../base/feature-level";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { ApplyResult } from "../../state/results";
import type { Author } from "./envelopes";

export interface RecordWriter {
  reachesLevel(level: number): Promise<boolean>;
  write<Kind extends ApplyResult["kind"]>(
    operation: Command["operation"],
    kind: Kind,
    author: Author,
  ): Promise<Extract<ApplyResult, { kind: Kind }>>;
}

/**
 * Writes a record, or deletes it if it has no value. Resolves with its new version. If `ifVersion` is given, the record
 * must currently have that version; 0 means that it must not exist.
 */
export async function changeRecord(
  member: RecordWriter,
  record: { readonly kind: string; readonly name: string; readonly value?: string },
  caller: Author["caller"],
  ifVersion: number | undefined,
): Promise<number> {
  if (!(await member.reachesLevel(recordsLevel))) throw refuse("olderMembers");
  const value = {
    $typeName: "keelson.RecordChange" as const,
    ...record,
    ...(ifVersion === undefined ? {} : { ifVersion: BigInt(ifVersion) }),
    byMember: caller.kind === "member",
  };
  return (await member.write({ case: "record", value }, "record", { caller })).version;
}
