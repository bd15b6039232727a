/**
 * Decodes messages with a function that is generated from their schema. The protobuf library walks the schema
 * for each message, which takes several times as long.
 */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { emptyBytes } from "../../base/bytes";
import { decoders } from "../gen/decoders";
import { Reader } from "./reader";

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
    return decoders.get(schema.typeName)?.(reader, bytes.length, 0) as MessageShape<Schema> | undefined;
  } catch {
    return undefined;
  } finally {
    reader.source = emptyBytes;
  }
}
