/**
 * Types that make the compiler compare the responses of a handler with the schemas of its operation. They have no effect
 * at runtime. `README.md` says how to write a handler so that they see every field.
 */
import type { Static, TSchema } from "@sinclair/typebox";
import type { Answer, JsonAnswer } from "../api/http/answer";

declare const isDecimal: unique symbol;

/** A 64-bit integer in a string. Any string is assignable to it; the mark only tells {@link Sendable} to accept a bigint. */
export type DecimalText = string & { readonly [isDecimal]?: true };

/**
 * The values whose JSON has this shape. A property that is undefined is left out. A bigint is written in decimal, so it is
 * not accepted for other strings, such as a hexadecimal ID.
 */
export type Sendable<Shape> = Shape extends string
  ? typeof isDecimal extends keyof Shape
    ? string | bigint
    : Shape
  : Shape extends readonly (infer Item)[]
    ? readonly Sendable<Item>[]
    : Shape extends object
      ? { readonly [Name in keyof Shape]: Sendable<Shape[Name]> | UndefinedIfOptional<Shape, Name> }
      : Shape;

type UndefinedIfOptional<Shape, Name extends keyof Shape> =
  object extends Pick<Shape, Name> ? undefined : never;

type ContentOf<Description> = Description extends { readonly content: readonly (infer Content)[] }
  ? Content
  : never;

/** The body of a response, according to its description. `never` if the response is not JSON. */
export type BodyOf<Description> = JsonOf<ContentOf<Description>>;

type JsonOf<Content> = Content extends {
  readonly kind: "json";
  readonly schema: infer Schema extends TSchema;
}
  ? Static<Schema>
  : never;

/**
 * The answers that a handler may return: for each declared status, a value that has the required fields of the schema,
 * with the right types.
 */
export type DeclaredAnswer<Responses> =
  SendsBytes<Responses[keyof Responses]> extends true
    ? Answer
    : {
        [Status in keyof Responses & number]: [BodyOf<Responses[Status]>] extends [never]
          ? Answer & { readonly status: Status }
          : JsonSource<Status, Sendable<BodyOf<Responses[Status]>>>;
      }[keyof Responses & number];

/**
 * Whether an operation sends a file, a value or an endless stream of messages. No schema describes such a body as a whole,
 * and the code that builds the answer is often shared with the console.
 */
type SendsBytes<Description> = [ContentOf<Description>] extends [never]
  ? false
  : [BodyOf<Description>] extends [never]
    ? true
    : [Extract<ContentOf<Description>, { readonly kind: "raw" }>] extends [never]
      ? false
      : true;

/** A {@link JsonAnswer} of `Value` or of any subtype. */
type JsonSource<Status extends number, Value> = Answer & { readonly status: Status } & {
  readonly [Mark in Exclude<keyof JsonAnswer<Status, Value>, keyof Answer>]: (value: never) => Value;
};

/**
 * The paths of the fields of `Value` that `Shape` lacks, such as ".members[].nmae". Assignability allows such fields, so
 * it would not notice a misspelled optional field.
 */
export type UnknownFields<
  Value,
  Shape,
  Path extends string = "",
  Depth extends unknown[] = [],
> = unknown extends Shape
  ? never
  : Depth["length"] extends DepthMax
    ? never
    : Value extends readonly (infer Item)[]
      ? UnknownFields<Item, ItemOf<Shape>, `${Path}[]`, Depth>
      : Value extends object
        ? {
            [Name in keyof Value & string]-?: [Value[Name]] extends [NotWritten]
              ? never
              : [FieldOf<Shape, Name>] extends [never]
                ? `${Path}.${Name}`
                : UnknownFields<Value[Name], FieldOf<Shape, Name>, `${Path}.${Name}`, [...Depth, Name]>;
          }[keyof Value & string]
        : never;

/** Ends the search in a recursive schema. No other schema is nested this deeply. */
type DepthMax = 10;
/** JSON has no property for these values. */
type NotWritten = undefined | ((...values: never) => unknown);
type ItemOf<Shape> = Shape extends readonly (infer Item)[] ? Item : never;
/** In a union of shapes, a field may belong to any of them. */
type FieldOf<Shape, Name> = Shape extends object ? (Name extends keyof Shape ? Shape[Name] : never) : never;

/** Requires a property that no caller has, so that the compiler's message lists the fields. */
export type Rejecting<Fields> = [Fields] extends [never]
  ? unknown
  : { readonly fieldsNotInTheSchema: Fields };

export type WithoutUnknownFields<Result, Responses> = Rejecting<
  Result extends JsonAnswer<infer Status extends keyof Responses & number, infer Value>
    ? UnknownFields<Value, BodyOf<Responses[Status]>>
    : never
>;
