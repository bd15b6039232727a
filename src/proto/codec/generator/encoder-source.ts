/** Generates the source code of a message's encoder. */
import type { DescMessage } from "@bufbuild/protobuf";
import { type Field, fieldsOf, nameOf } from "./fields";

/** The encoder writes the fields in reverse order, because the writer fills its buffer back to front. */
export function encoderSource(schema: DescMessage): string {
  const type = nameOf(schema);
  const fields = fieldsOf(schema);
  const usesWriter = fields.some(({ scalar, message }) => scalar !== undefined || message !== undefined);
  return `function encode${type}(${usesWriter ? "writer" : "_"}: Writer, message: ${type}): void {
    if (message.$unknown !== undefined) throw unusual;
    ${fields.toReversed().map(statementOf).join("\n")}
  }`;
}

function statementOf(field: Field): string {
  const { shape, name, oneof, scalar } = field;
  const value = `message.${name}`;
  switch (shape) {
    case "list":
      return `for (let i = ${value}.length - 1; i >= 0; i--) { ${written(field, `${value}[i]!`)} }`;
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
    encode${nameOf(message)}(writer, ${value});
    writer.int31(writer.length - before);
    writer.int31(${tag});`;
}
