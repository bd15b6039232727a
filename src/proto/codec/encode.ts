/** Encodes messages with a function generated from their schema. The output is identical to the protobuf library's. */
import { type DescMessage, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { encoders } from "../gen/encoders";
import { Writer } from "./writer";

/**
 * An encoder writes many messages into one buffer. A reference to any of them keeps the whole buffer in memory. So use
 * separate encoders for short-lived and long-lived messages.
 */
export class Encoder {
  readonly #writer = new Writer();

  encode<Schema extends DescMessage>(schema: Schema, message: MessageShape<Schema>): Uint8Array {
    const encode = encoders.get(schema.typeName);
    if (encode === undefined) return toBinary(schema, message);
    try {
      encode(this.#writer, message as never);
      return this.#writer.take();
    } catch {
      this.#writer.take();
      return toBinary(schema, message);
    }
  }
}
