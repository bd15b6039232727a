/** Proposes a change of a named record. */
import { refuse } from "../../base/errors";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { RecordKind } from "../../state/database/kinds";
import { isTooLarge, type RecordReader } from "../../state/database/named-records";
import type { ApplyResult } from "../../state/results";
import type { Author } from "./envelopes";

export interface RecordWriter {
  readonly state: { readonly namedRecords: RecordReader };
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
export async function changeRecord<Value>(
  member: RecordWriter,
  {
    kind,
    name,
    value,
  }: { readonly kind: RecordKind<Value>; readonly name: string; readonly value?: NoInfer<Value> },
  caller: Author["caller"],
  ifVersion: number | undefined,
): Promise<number> {
  const change = member.state.namedRecords.changeOf(kind, name, value, {
    ifVersion,
    byMember: caller.kind === "member",
  });
  if (value !== undefined && isTooLarge(change)) throw refuse("recordTooLarge");
  return (await member.write({ case: "record", value: change }, "record", { caller })).version;
}
