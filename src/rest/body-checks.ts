/** Checks JSON bodies against the same schemas that the OpenAPI document shows. */
import type { TSchema } from "@sinclair/typebox";
import { type TypeCheck, TypeCompiler } from "@sinclair/typebox/compiler";
import type { ValueError } from "@sinclair/typebox/errors";
import { kindOf, quotesFix } from "../transport/http/byte-fields";
import { Problem } from "../transport/http/problem";

/**
 * Wraps a schema as a Standard Schema validator for Elysia, so that errors have this API's texts. Elysia's
 * own validation would copy the whole invalid body into its error, which doubles the time to refuse a
 * request.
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

/** Creates the error, which names the first wrong place in the body. */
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

/** For a union of constants, returns a message that lists the allowed values. The validator's own message does not. */
function choicesOf({ anyOf }: TSchema): string | undefined {
  if (!Array.isArray(anyOf)) return undefined;
  const constants = (anyOf as TSchema[]).map((one) => one["const"] as unknown);
  return constants.includes(undefined) ? undefined : `Expected one of ${constants.map(String).join(", ")}`;
}
