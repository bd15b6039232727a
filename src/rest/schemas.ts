/** JSON schemas that several operations share. */
import {
  Type,
  type TObject,
  type TOptional,
  type TProperties,
  type TSchema,
  type TString,
} from "@sinclair/typebox";
import { optionalText, text } from "./fields";
import type { DecimalText } from "./response-types";

export const orNull = <Schema extends TSchema>(schema: Schema, description?: string) =>
  Type.Union([schema, Type.Null()], description === undefined ? {} : { description });
export const oneOf = <const Word extends string>(words: readonly Word[]) =>
  Type.Unsafe<Word>(Type.Union(words.map((word) => Type.Literal(word))));
export const Time = Type.String({ format: "date-time" });
export const Decimal = Type.Unsafe<DecimalText>(
  Type.String({
    pattern: "^[0-9]{1,19}$",
    description:
      "A 64-bit integer, encoded as a decimal string because some JSON parsers round large numbers.",
  }),
);
export const HexId = Type.String({
  pattern: "^[0-9a-f]{16}$",
  description: "A 64-bit ID as 16 hexadecimal digits.",
});
/** An id in a request. Leading zeros may be missing. */
export const HexIdIn = Type.String({
  pattern: "^[0-9a-fA-F]{1,16}$",
  description: "An ID of up to 16 hexadecimal digits.",
});

/** Matches canonical base64 with these two extra characters. Padding is optional, and unused bits are zero. */
function base64Pattern(extra: string): string {
  const digit = `[A-Za-z0-9${extra}]`;
  return `^(?:${digit}{4})*(?:${digit}[AQgw](?:==)?|${digit}{2}[AEIMQUYcgkosw048]=?)?$`;
}
export const base64UrlPattern = base64Pattern("_-");
/** JSON bodies may also use standard base64. */
export const base64FieldPattern = base64Pattern("+/_-");

/** A schema that matches an object with at least one of these properties. */
const hasAny = (names: readonly string[]) => ({ anyOf: names.map((name) => ({ required: [name] })) });

/**
 * Options for an object schema, which state in the OpenAPI document that the object must have a property from each list
 * of `required`, and may use only one of the lists of `exclusive`. The handler checks this, with a clearer error.
 */
export function alternativeFields(rules: {
  readonly required?: readonly (readonly string[])[];
  readonly exclusive?: readonly (readonly string[])[];
}) {
  const { required = [], exclusive = [] } = rules;
  const missing = required.map((names) => ({ not: hasAny(names) }));
  const combined = exclusive.flatMap((names, at) =>
    exclusive.slice(at + 1).map((others) => ({ allOf: [hasAny(names), hasAny(others)] })),
  );
  // Client generators ignore "not", whereas "oneOf" would give each alternative a type of its own.
  return { not: { anyOf: [...missing, ...combined] } };
}

/** The schema of an object that allows only the listed properties. */
export function strict<Properties extends TProperties>(
  properties: Properties,
  options: Record<string, unknown> = {},
): TObject<Properties> {
  return Type.Object(properties, { additionalProperties: false, ...options });
}

/** Like {@link strict}, but names the schema in the OpenAPI document. Generated clients use `name` as the type name. */
export function named<Properties extends TProperties>(
  name: string,
  properties: Properties,
  options: Record<string, unknown> = {},
): TObject<Properties> {
  return strict(properties, { $id: name, ...options });
}

/** Schemas for a byte string: `<name>` holds it as text, `<name>64` as base64url. An object has only one of the two. */
export const bytesProperties = <Name extends string>(name: Name, what: string) =>
  ({
    [name]: optionalText(`${what}, as a UTF-8 string.`),
    [`${name}64`]: optionalText(
      `${what}, in base64url. Responses use this field instead of \`${name}\` for binary data.`,
    ),
  }) as { [Key in Name | `${Name}64`]: TOptional<TString> };

export const Key = named("Key", {
  ...bytesProperties("key", "The key"),
  ...bytesProperties("value", "The value (if requested)"),
  createRevision: Decimal,
  modRevision: Decimal,
  version: Decimal,
  lease: Type.Optional(HexId),
});
/** The change of a key by a put or a delete. */
export const changeProperties = {
  type: Type.Union([Type.Literal("put"), Type.Literal("delete")]),
  ...bytesProperties("key", "The key"),
  ...bytesProperties("value", "The value (puts only)"),
  createRevision: Type.Optional(Decimal),
  modRevision: Decimal,
  version: Type.Optional(Decimal),
  lease: Type.Optional(HexId),
};
/** The previous state of a key. Null if it did not exist. */
export const PreviousKey = Type.Union([Key, Type.Null()]);

/** A problem document (RFC 9457). */
export const ProblemShape = Type.Object(
  {
    type: Type.String({ description: "The error type, prefixed with urn:keelson:problem:." }),
    title: Type.String(),
    status: Type.Integer(),
    detail: Type.String(),
    fix: Type.String({ description: "Suggested action." }),
    reason: Type.Optional(text("Why a login was refused, such as wrong-password or revoked-certificate.")),
    requestId: Type.String(),
    etcd: Type.Optional(
      Type.Object(
        { code: Type.Integer(), message: Type.String() },
        { description: "The equivalent gRPC status code and etcd error message." },
      ),
    ),
    outcome: Type.Optional(
      Type.Union([Type.Literal("not-applied"), Type.Literal("unknown")], {
        description:
          "For writes only. `not-applied`: the write had no effect. `unknown`: it may have been applied.",
      }),
    ),
    current: Type.Optional(orNull(Key, "The current state of the key, or null if it does not exist.")),
    oldestRevision: Type.Optional(Decimal),
    quota: Type.Optional(
      Type.Object(
        {
          prefix: Type.Optional(Type.String()),
          prefix64: Type.Optional(Type.String()),
          user: Type.Optional(Type.String()),
          limit: text("The limit that was exceeded, such as bytes or requestsPerSecond."),
          max: Type.Optional(Type.Number()),
          usage: Type.Optional(Type.Number()),
          requested: Type.Optional(Type.Number()),
        },
        {
          description:
            "The quota that rejected the request. Usage figures require read permission on the entire prefix.",
        },
      ),
    ),
  },
  { $id: "Problem" },
);
