/**
 * Encodes and decodes JSON for calls between members, which may run different releases. A schema describes
 * the expected fields. A field that the previous release does not send must be optional or have a
 * default. Unknown fields come from newer members and are ignored.
 */
import { type Static, type TSchema, Type } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";

/** Another member's JSON does not match the schema. */
export class PeerJsonError extends Error {
  override readonly name = "PeerJsonError";
}

/** An id as `hexId` writes it. */
export const HexId = Type.String({ pattern: "^[0-9a-f]{1,16}$" });

/** The schema of a string that must be one of these words. */
export function oneOf<const Word extends string>(...words: readonly Word[]) {
  return Type.Unsafe<Word>(Type.Union(words.map((word) => Type.Literal(word))));
}

export function encodeJson(value: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

/**
 * Decodes JSON and checks it against the schema. Throws a {@link PeerJsonError}
 * that names the first wrong field.
 */
export function decodeJson<Shape extends TSchema>(shape: Shape, body: Uint8Array): Static<Shape> {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(body).toString());
  } catch (error) {
    throw new PeerJsonError(`a peer message is not valid JSON: ${String(error)}`);
  }
  if (Value.Check(shape, value)) return value;
  // Filling in defaults is slow, so it is only done when a required field may be missing.
  value = Value.Default(shape, value);
  if (Value.Check(shape, value)) return value;
  const first = Value.Errors(shape, value).First();
  throw new PeerJsonError(`invalid peer message: ${first?.path || "message body"}: ${first?.message ?? ""}`);
}
