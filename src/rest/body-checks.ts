/** Checks JSON bodies against the same schemas that the OpenAPI document shows. */
import type { TSchema } from "@sinclair/typebox";
import { type TypeCheck, TypeCompiler } from "@sinclair/typebox/compiler";
import type { ValueError } from "@sinclair/typebox/errors";
import { kindOf, quotesFix } from "../transport/http/byte-fields";
import { Problem } from "../transport/http/problem";

/**
 * Wraps a schema as a Standard Schema validator for Elysia, so that we can write our own error messages. It also
 * refuses a request twice as fast as Elysia's validation, which copies the whole invalid body into its error.
 */
export function bodyCheck(schema: TSchema) {
  let compiled: TypeCheck<TSchema> | undefined;
  const validate = (value: unknown): { value: unknown } => {
    compiled ??= TypeCompiler.Compile(schema);
    if (compiled.Check(value)) return { value };
    throw misfit(compiled.Errors(value).First());
  };
  return { "~standard": { version: 1, vendor: "keelson", types: undefined, validate } } as const;
}

/** Builds the Problem for a body that violates its schema. The message gives the path of the first violation. */
function misfit(first: ValueError | undefined): Problem {
  if (first === undefined) return new Problem("bad-body", "The body does not fit its schema.");
  const where = first.path === "" ? "The body" : `The body at ${first.path}`;
  const { schema: wanted, value: found } = first;
  const message = choicesOf(wanted) ?? first.message;
  // Add the actual type to a message such as "Expected integer".
  const instead = /^Expected \w+$/.test(message) ? `, not ${kindOf(found)}` : "";
  const unquoted = wanted.type === "string" && (typeof found === "number" || typeof found === "boolean");
  return new Problem("bad-body", `${where}: ${message}${instead}.`, unquoted ? { fix: quotesFix } : {});
}

/** For a union of constants, returns an error message that lists the allowed values. TypeBox's message omits them. */
function choicesOf({ anyOf }: TSchema): string | undefined {
  if (!Array.isArray(anyOf)) return undefined;
  const constants = (anyOf as TSchema[]).map((one) => one["const"] as unknown);
  return constants.includes(undefined) ? undefined : `Expected one of ${constants.map(String).join(", ")}`;
}
