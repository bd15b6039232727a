/**
 * Decodes messages with a function that is compiled from their schema. The protobuf library walks the schema
 * for each message, which takes several times as long.
 */
import type { DescMessage, Message, MessageShape } from "@bufbuild/protobuf";
import { emptyBytes } from "../../base/bytes";
import { compile, type Field, fieldsOf, leaveToLibrary } from "./fields";
import { Reader } from "./reader";

type Decoder = (reader: Reader, end: number, depth: number) => Message;

/** Messages that are nested deeper than this are left to the protobuf library. */
const depthMax = 16;
const decoders = new Map<DescMessage, Decoder>();
const reader = new Reader();

/**
 * Decodes a message if it is in canonical form: all fields are known and in field number order, and no singular field
 * occurs twice. Otherwise returns undefined. The `bytes` fields of the result are views of the input.
 */
export function decodeUsual<Schema extends DescMessage>(
  schema: Schema,
  bytes: Uint8Array,
): MessageShape<Schema> | undefined {
  reader.source = bytes;
  reader.at = 0;
  try {
    return decoderOf(schema)(reader, bytes.length, 0) as MessageShape<Schema>;
  } catch {
    return undefined;
  } finally {
    reader.source = emptyBytes;
  }
}

function decoderOf(schema: DescMessage): Decoder {
  let decoder = decoders.get(schema);
  if (decoder === undefined) {
    const fields = fieldsOf(schema);
    decoder = fields === undefined ? leaveToLibrary : compile(sourceOf(schema, fields), fields, decoderOf);
    decoders.set(schema, decoder);
  }
  return decoder;
}

function sourceOf(schema: DescMessage, fields: readonly Field[]): string {
  return `function decode${schema.name}(reader, end, depth) {
    const message = { $typeName: "${schema.typeName}", ${[...new Set(fields.map(defaultOf))].join("")} };
    for (let lowestTag = 0; reader.at < end; ) {
      const tag = reader.int31();
      if (tag < lowestTag || depth > ${depthMax}) throw unusual;
      lowestTag = tag + 1;
      switch (tag) {
        ${fields.map(caseOf).join("\n")}
        default: throw unusual;
      }
    }
    if (reader.at !== end) throw unusual;
    return message;
  }`;
}

function defaultOf({ shape, name, oneof, scalar }: Field): string {
  if (shape === "oneof") return `${oneof}: { case: undefined },`;
  return shape === "optional" ? "" : `${name}: ${shape === "list" ? "[]" : scalar!.zero},`;
}

function caseOf({ shape, name, oneof, tag, scalar, message }: Field): string {
  if (scalar === undefined && message === undefined) return "";
  const value = scalar ? `reader.${scalar.method}()` : `nested${tag}(reader, reader.end(), depth + 1)`;
  if (shape === "list") return `case ${tag}: message.${name}.push(${value}); lowestTag = tag; break;`;
  if (shape === "oneof")
    return `case ${tag}: message.${oneof} = { case: "${name}", value: ${value} }; break;`;
  return `case ${tag}: message.${name} = ${value}; break;`;
}
