/** Encodes messages with a function compiled from their schema. The output is identical to the protobuf library's. */
import { type DescMessage, type Message, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { compile, type Field, fieldsOf, leaveToLibrary } from "./fields";
import { Writer } from "./writer";

type Write = (writer: Writer, message: Message) => void;

const writes = new Map<DescMessage, Write>();

/**
 * An encoder writes many messages into one buffer. A reference to any of them keeps the whole buffer in memory. So use
 * separate encoders for short-lived and long-lived messages.
 */
export class Encoder {
  readonly #writer = new Writer();

  encode<Schema extends DescMessage>(schema: Schema, message: MessageShape<Schema>): Uint8Array {
    try {
      writeOf(schema)(this.#writer, message);
      return this.#writer.take();
    } catch {
      this.#writer.take();
      return toBinary(schema, message);
    }
  }
}

function writeOf(schema: DescMessage): Write {
  let write = writes.get(schema);
  if (write === undefined) {
    const fields = fieldsOf(schema);
    write = fields === undefined ? leaveToLibrary : compile(sourceOf(schema, fields), fields, writeOf);
    writes.set(schema, write);
  }
  return write;
}

function sourceOf(schema: DescMessage, fields: readonly Field[]): string {
  return `function encode${schema.name}(writer, message) {
    if (message.$unknown !== undefined) throw unusual;
    ${fields.toReversed().map(statementOf).join("\n")}
  }`;
}

function statementOf(field: Field): string {
  const { shape, name, oneof, scalar } = field;
  const value = `message.${name}`;
  switch (shape) {
    case "list":
      return `for (let i = ${value}.length - 1; i >= 0; i--) { ${written(field, `${value}[i]`)} }`;
    case "oneof":
      return `if (message.${oneof}.case === "${name}") { ${written(field, `message.${oneof}.value`)} }`;
    case "optional":
      return `if (${value} !== undefined) { ${written(field, value)} }`;
    case "plain":
      return `if (${scalar!.method === "bytes" ? `${value}.length` : value}) { ${written(field, value)} }`;
  }
}

function written({ tag, scalar, message }: Field, value: string): string {
  if (scalar !== undefined) return `writer.${scalar.method}(${value}); writer.int31(${tag});`;
  if (message === undefined) return "throw unusual;";
  return `const before = writer.length;
    nested${tag}(writer, ${value});
    writer.int31(writer.length - before);
    writer.int31(${tag});`;
}
