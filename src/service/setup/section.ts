/** What each section of a setup implements: its JSON shape, how it is read, and how the cluster is made to match it. */
import { create } from "@bufbuild/protobuf";
import { type Static, type TProperties, type TSchema, Type } from "@sinclair/typebox";
import type { MemberWith } from "../../member/member";
import { type SetupChange, SetupChangeSchema } from "../../proto/gen/keelson/command_pb";
import type { RecordKind } from "../../state/database/kinds";
import type { Field } from "./field";
import type { PasswordHashes } from "./password-hashes";

export const closedObject = <Properties extends TProperties>(name: string, properties: Properties) =>
  Type.Object(properties, { $id: name, additionalProperties: false });

const DetailShape = closedObject("SetupDetail", {
  field: Type.String(),
  before: Type.Optional(
    Type.String({ description: "The previous value. Omitted for additions and passwords." }),
  ),
  after: Type.Optional(Type.String({ description: "The new value. Omitted for removals and passwords." })),
});
export const ObjectShape = closedObject("SetupObject", {
  kind: Type.String({
    description:
      "One of authentication, role, user, issuer, protectedPrefix, prefixQuota, userQuota or backup.",
  }),
  name: Type.Optional(Type.String()),
});
export const ChangeShape = closedObject("SetupChange", {
  action: Type.Union([Type.Literal("create"), Type.Literal("update"), Type.Literal("delete")]),
  ...ObjectShape.properties,
  details: Type.Array(DetailShape),
});
export type Detail = Static<typeof DetailShape>;
export type SetupObject = Static<typeof ObjectShape>;
export type Change = Static<typeof ChangeShape>;

/** Reads the passwords that a file refers to. Both functions refuse through the field. */
export interface PasswordSources {
  fromFile(field: Field): string;
  fromVariable(field: Field): string;
}

export interface ReadContext {
  /** Undefined in a request, which has the passwords themselves. */
  readonly passwords: PasswordSources | undefined;
  /** The names of the objects in the sections that have been read so far. */
  readonly defined: { readonly roles: Set<string>; readonly users: Set<string> };
}

export interface Section<Shape extends TSchema> {
  readonly shape: Shape;
  /** Validates the section. Reading the result again as JSON gives the same result. */
  read(field: Field, context: ReadContext): Static<Shape>;
  /** Adds the differences between the cluster and `wanted` to the plan. */
  plan(wanted: Static<Shape>, plan: Plan): void | Promise<void>;
}

export const section = <Shape extends TSchema>(declared: Section<Shape>): Section<Shape> => declared;

/** The differences between a setup and the cluster, and the command that removes them. */
export class Plan {
  readonly changes: Change[] = [];
  /** What pruning would delete. */
  readonly unlisted: SetupObject[] = [];
  readonly command: SetupChange;
  /** Whether to delete an object that the setup does not list. */
  prunes: (object: SetupObject) => boolean;
  /** Listed users who keep their current password. */
  readonly keptPasswords = new Set<string>();
  /** Issuer rules may refer to these users even if they do not exist. */
  absentUsers: ReadonlySet<string> = new Set();

  constructor(
    readonly member: MemberWith<"state" | "time">,
    readonly passwords: PasswordHashes,
    prunes: boolean,
    /** Whether a new backup schedule must specify recipients. */
    readonly needsEncryptionChoice = false,
  ) {
    this.prunes = () => prunes;
    this.command = create(SetupChangeSchema, { ifAuthRevision: member.state.auth.revision });
  }

  /** Notes that an object is created, or updated if it exists. Returns false if it exists and has no `details`. */
  put(object: SetupObject, exists: boolean, details: Detail[]): boolean {
    if (exists && details.length === 0) return false;
    this.changes.push({ action: exists ? "update" : "create", ...object, details });
    return true;
  }

  /** Notes an object that the setup does not list. Returns whether to delete it. */
  prune(object: SetupObject): boolean {
    const isDeleted = this.prunes(object);
    if (isDeleted) this.changes.push({ action: "delete", ...object, details: [] });
    else this.unlisted.push(object);
    return isDeleted;
  }

  /** Writes or deletes a record. The command is refused if the record no longer has `ifVersion`, by default its current one. */
  record<Value>(
    kind: RecordKind<Value>,
    name: string,
    value: NoInfer<Value> | undefined,
    ifVersion?: number,
  ): void {
    const records = this.member.state.namedRecords;
    ifVersion ??= records.versionOf(kind, name);
    this.command.records.push(records.changeOf(kind, name, value, { ifVersion, byMember: false }));
  }
}

/** The removed and the added values of a field that holds a set. */
export function setDetails(field: string, before: readonly string[], after: readonly string[]): Detail[] {
  const [had, has] = [new Set(before), new Set(after)];
  return [
    ...[...had.difference(has)].map((value) => ({ field, before: value })),
    ...[...has.difference(had)].map((value) => ({ field, after: value })),
  ];
}
