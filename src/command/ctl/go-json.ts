/** JSON as etcdctl writes it: 64-bit integers as numbers, bytes in base64, and no empty fields in messages. */
import { layoutOf, presentValue } from "../../proto/layout-codec";

/** The fields of a message that are not empty, under their names in the .proto file. */
export function jsonFields(message: { readonly $typeName: string } | undefined): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  if (message === undefined) return fields;
  for (const field of layoutOf(message.$typeName)) {
    const value = presentValue(message, field);
    if (value === undefined) continue;
    if (field.oneof === undefined) fields[field.name] = value;
    else fields[field.oneof[0]!.toUpperCase() + field.oneof.slice(1)] = { [field.name]: value };
  }
  return fields;
}

export function goJson(value: unknown): string {
  if (typeof value === "string") {
    return JSON.stringify(value.toWellFormed()).replace(
      /[<>&\u2028\u2029]/g,
      (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`,
    );
  }
  if (typeof value !== "object" || value === null) return String(value);
  if (value instanceof Uint8Array) return `"${value.toBase64()}"`;
  if (Array.isArray(value)) return `[${value.map(goJson).join(",")}]`;
  const fields = Object.entries("$typeName" in value ? jsonFields(value as { $typeName: string }) : value);
  return `{${fields
    .filter(([, one]) => one !== undefined)
    .map(([name, one]) => `"${name}":${goJson(one)}`)
    .join(",")}}`;
}

/** Returns null for an empty list, as Go encodes a nil slice. */
export function listOrNull<Item>(list: readonly Item[]): readonly Item[] | null {
  return list.length === 0 ? null : list;
}
