/** The layout of the embedded schemas. */

/** Types that JSON writes as a plain value. Those from "time" on are messages in protobuf. */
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
 * `name` is the name in JSON, or empty if the fields of this message stand in its parent. A number as `type`
 * is a position in `messages`. Kubernetes encodes unset fields too; "omitEmpty" ones are then not shown.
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
