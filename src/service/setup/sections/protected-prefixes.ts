/** The section `protectedPrefixes`: the prefixes in which a range delete needs a confirmation. */
import { Type } from "@sinclair/typebox";
import { fromBinaryString, toBinaryString } from "../../../base/bytes";
import { recordLimits } from "../../../state/database/named-records";
import { protectedKind } from "../../../state/safeguards/protected-prefixes";
import type { StateMachine } from "../../../state/state-machine";
import type { Field } from "../field";
import { section, type SetupObject } from "../section";

const recordNameOf = (prefix: string): string => toBinaryString(Buffer.from(prefix));
const prefixOf = (recordName: string): string => Buffer.from(fromBinaryString(recordName)).toString();
const kind = "protectedPrefix";

export function storedPrefixes({
  namedRecords,
}: Pick<StateMachine, "namedRecords">): Required<SetupObject>[] {
  return namedRecords.namesOf(protectedKind).map((name) => ({ kind, name: prefixOf(name) }));
}

function readPrefix(field: Field): string {
  const prefix = field.text();
  if (prefix === "") field.refuse("a protected prefix must not be empty");
  return Buffer.byteLength(recordNameOf(prefix)) <= recordLimits.nameBytes
    ? prefix
    : field.refuse("is too long; protect a shorter prefix");
}

export const protectedPrefixes = section({
  shape: Type.Array(Type.String()),
  read: (list) => list.distinct(recordLimits.perKind, readPrefix, (prefix) => prefix),
  plan(wanted, plan) {
    const present = new Set(plan.member.state.namedRecords.list(protectedKind).map(({ name }) => name));
    // Deletions come first, so that they make space below the limit of records.
    for (const name of present.difference(new Set(wanted.map(recordNameOf)))) {
      if (plan.prune({ kind, name: prefixOf(name) })) plan.record(protectedKind, name, undefined);
    }
    for (const prefix of wanted) {
      const name = recordNameOf(prefix);
      if (plan.put({ kind, name: prefix }, present.has(name), [])) plan.record(protectedKind, name, "");
    }
  },
});
