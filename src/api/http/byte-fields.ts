/** Keys and values as JSON fields: `key` is text, `key64` is base64url. Only one of the two may be given. */
import { utf8Text } from "../../base/bytes";
import { Problem } from "./problem";
import { base64UrlDecode } from "./raw-target";

/** Exactly one of the two properties is present. */
export type ByteField<Name extends string> = { readonly [Property in Name | `${Name}64`]?: string };

/** `{name: text}` when the bytes are valid UTF-8, `{name64: …}` otherwise. */
export function byteField<Name extends string>(name: Name, bytes: Uint8Array): ByteField<Name> {
  const text = utf8Text(bytes);
  const field =
    text === undefined ? { [`${name}64`]: Buffer.from(bytes).toString("base64url") } : { [name]: text };
  return field as ByteField<Name>;
}

/**
 * The UTF-8 bytes of a JSON string. Throws a Problem for half a surrogate pair, which UTF-8 cannot encode.
 */
function textBytes(text: string, name: string): Uint8Array {
  if (!text.isWellFormed()) {
    throw new Problem(
      "bad-body",
      `${JSON.stringify(name)} contains an unpaired surrogate, which is not valid Unicode.`,
      {
        fix: `Send binary data as "${name}64", encoded in base64url.`,
      },
    );
  }
  return Buffer.from(text, "utf8");
}

/** Names the type of a JSON value for an error message. */
export function kindOf(value: unknown): string {
  if (typeof value === "string") return "a string";
  if (typeof value === "number") return "a number";
  if (Array.isArray(value)) return "an array";
  return value !== null && typeof value === "object" ? "an object" : String(value);
}

/** The hint shown when a number or boolean is given instead of text. */
export const quotesFix = 'Enclose the value in double quotes, such as "10" or "true".';

/**
 * Reads the field `name` or `name64` of a JSON object. Undefined when neither exists. Throws when both do.
 */
export function optionalBytes(
  object: Readonly<Record<string, unknown>>,
  name: string,
): Uint8Array | undefined {
  const text = object[name];
  const text64 = object[`${name}64`];
  if (text !== undefined && text64 !== undefined) {
    throw new Problem("bad-body", `Specify either "${name}" or "${name}64", not both.`);
  }
  if (typeof text === "string") return textBytes(text, name);
  if (text !== undefined) {
    const fix = typeof text === "number" || typeof text === "boolean" ? { fix: quotesFix } : {};
    throw new Problem("bad-body", `"${name}" must be a string, not ${kindOf(text)}.`, fix);
  }
  if (typeof text64 !== "string") return undefined;
  // Standard base64 is accepted too, because many tools write it.
  const bytes = base64UrlDecode(text64.replaceAll("+", "-").replaceAll("/", "_"));
  if (bytes === undefined) throw new Problem("bad-base64", `"${name}64" is not valid base64url.`);
  return bytes;
}

/** Like {@link optionalBytes}, but throws when neither field exists. */
export function requiredBytes(object: Readonly<Record<string, unknown>>, name: string): Uint8Array {
  const bytes = optionalBytes(object, name);
  if (bytes === undefined) throw new Problem("bad-body", `"${name}" or "${name}64" is required.`);
  return bytes;
}

/** Reads the field `key` or `key64`. Throws when the key is missing or empty. */
export function requiredKey(object: Readonly<Record<string, unknown>>): Uint8Array {
  const key = requiredBytes(object, "key");
  if (key.length === 0) throw new Problem("empty-key", '"key" must not be empty.');
  return key;
}
