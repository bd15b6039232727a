/** Describes the fields of a schema for the generators of decoders and encoders. */
import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";

interface Scalar {
  /** The name of the method that handles this type. It is the same in the protobuf reader and the writer. */
  readonly method: "bool" | "int31" | "int64" | "uint64" | "fixed32" | "fixed64" | "bytes" | "string";
  readonly wireType: number;
  /** Source code of the default value. */
  readonly zero: string;
}

const lengthDelimited = 2;
const smallNumber: Scalar = { method: "int31", wireType: 0, zero: "0" };
const scalars: Partial<Record<ScalarType, Scalar>> = {
  [ScalarType.BOOL]: { method: "bool", wireType: 0, zero: "false" },
  [ScalarType.INT32]: smallNumber,
  [ScalarType.UINT32]: smallNumber,
  [ScalarType.INT64]: { method: "int64", wireType: 0, zero: "0n" },
  [ScalarType.UINT64]: { method: "uint64", wireType: 0, zero: "0n" },
  [ScalarType.FIXED32]: { method: "fixed32", wireType: 5, zero: "0" },
  [ScalarType.FIXED64]: { method: "fixed64", wireType: 1, zero: "0n" },
  [ScalarType.BYTES]: { method: "bytes", wireType: lengthDelimited, zero: "emptyBytes" },
  [ScalarType.STRING]: { method: "string", wireType: lengthDelimited, zero: '""' },
};

export interface Field {
  /** The name of the property, or of the case in a oneof. */
  readonly name: string;
  readonly oneof: string | undefined;
  /** A "plain" field is left out when it has the default value, an "optional" one when it is undefined. */
  readonly shape: "plain" | "optional" | "list" | "oneof";
  readonly tag: number;
  /** At most one of `scalar` and `message` is set. Packed lists have neither: the protobuf library handles them. */
  readonly scalar: Scalar | undefined;
  readonly message: DescMessage | undefined;
}

/** Returns the schema's fields, sorted by number. Throws if the codecs do not support one of them. */
export function fieldsOf(schema: DescMessage): Field[] {
  return schema.fields.toSorted((a, b) => a.number - b.number).map(fieldOf);
}

function fieldOf(field: DescField): Field {
  const { message } = field;
  const scalar = message === undefined ? scalars[field.scalar ?? ScalarType.INT32] : undefined;
  const isSupported = field.fieldKind !== "map" && (message !== undefined || scalar !== undefined);
  if (!isSupported) throw new Error(`the codecs do not support the type of ${field.toString()}`);
  const wireType = scalar?.wireType ?? lengthDelimited;
  const isPacked = field.fieldKind === "list" && field.packed;
  return {
    name: field.localName,
    oneof: field.oneof?.localName,
    shape: shapeOf(field),
    tag: field.number * 8 + wireType,
    scalar: isPacked ? undefined : scalar,
    message,
  };
}

function shapeOf(field: DescField): Field["shape"] {
  if (field.fieldKind === "list") return "list";
  if (field.oneof !== undefined) return "oneof";
  return field.fieldKind === "message" || field.proto.proto3Optional ? "optional" : "plain";
}

/** The name of the message's TypeScript type, as `protoc-gen-es` exports it. */
export function nameOf({ name, parent }: DescMessage): string {
  return parent === undefined ? name : `${nameOf(parent)}_${name}`;
}
