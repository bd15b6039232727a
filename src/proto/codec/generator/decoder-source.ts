/** Generates the source code of a message's decoder. */
import type { DescMessage } from "@bufbuild/protobuf";
import { type Field, fieldsOf, nameOf } from "./fields";

/** Messages that are nested deeper than this are left to the protobuf library. */
const depthMax = 16;

/**
 * The decoder collects the fields in variables, and creates the message last. So all messages of a type have the same
 * properties, which lets the compiler give them a fixed layout.
 */
export function decoderSource(schema: DescMessage): string {
  const type = nameOf(schema);
  const fields = fieldsOf(schema);
  const properties = new Map(fields.map((field) => [field.oneof ?? field.name, defaultOf(field)]));
  const variables = [...properties].map(([name, value]) => `let $${name}: ${type}["${name}"] = ${value};`);
  const values = [...properties.keys()].map((name) => `${name}: $${name}`);
  return `function decode${type}(reader: Reader, end: number, depth: number): ${type} {
    ${variables.join("\n")}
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
    return { $typeName: "${schema.typeName}", ${values.join(", ")} };
  }`;
}

function defaultOf({ shape, scalar }: Field): string {
  switch (shape) {
    case "list":
      return "[]";
    case "oneof":
      return "{ case: undefined }";
    case "optional":
      return "undefined";
    case "plain":
      return scalar!.zero;
  }
}

function caseOf({ shape, name, oneof, tag, scalar, message }: Field): string {
  if (scalar === undefined && message === undefined) return "";
  const value = message
    ? `decode${nameOf(message)}(reader, reader.end(), depth + 1)`
    : `reader.${scalar!.method}()`;
  if (shape === "list") return `case ${tag}: $${name}.push(${value}); lowestTag = tag; break;`;
  if (shape === "oneof") return `case ${tag}: $${oneof} = { case: "${name}", value: ${value} }; break;`;
  return `case ${tag}: $${name} = ${value}; break;`;
}
