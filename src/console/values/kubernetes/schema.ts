/** The types of `schemas.json.gz`, which describes the protobuf messages of Kubernetes. */

/** Field types with their own JSON form. The first four are protobuf scalars; the others are wrapper messages. */
export type PlainType =
  | "string"
  | "bool"
  | "int"
  | "bytes"
  | "time"
  | "microTime"
  | "quantity"
  | "intOrString"
  | "json"
  | "strings";

/**
 * One field of a protobuf message. `name` is its JSON name, or empty if its fields are inlined into the parent. A
 * numeric `type` is an index into `messages`. Kubernetes also encodes unset fields; "omitEmpty" hides them.
 */
export type FieldSchema = readonly [
  name: string,
  type: PlainType | number,
  form: "one" | "omitEmpty" | "list" | "map",
];

export interface Schemas {
  /** Positions in `messages` by API version and kind, such as "apps/v1 Deployment". */
  readonly kinds: Readonly<Record<string, number>>;
  /** The fields of each message by their numbers. */
  readonly messages: readonly Readonly<Record<number, FieldSchema>>[];
}
