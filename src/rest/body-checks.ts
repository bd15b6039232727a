/** Checks JSON bodies against the same schemas that the OpenAPI document shows. */
import type { TSchema } from "@sinclair/typebox";
import type { ValueError } from "@sinclair/typebox/errors";
import { Value } from "@sinclair/typebox/value";
import { kindOf, quotesFix } from "../api/http/byte-fields";
import { Problem } from "../api/http/problem";

/** Throws a Problem unless `body` fits `schema`. */
export function checkBody(schema: TSchema, body: unknown): void {
  if (!Value.Check(schema, body)) throw misfit(Value.Errors(schema, body).First());
}

/** Builds the Problem for a body that violates its schema. The message gives the path of the first violation. */
function misfit(first: ValueError | undefined): Problem {
  if (first === undefined) return new Problem("bad-body", "The request body does not match the schema.");
  const where = first.path === "" ? "Invalid request body" : `Invalid request body at ${first.path}`;
  const { schema: wanted, value: found } = first;
  const message = choicesOf(wanted) ?? boundsOf(first) ?? first.message;
  // Add the actual type to a message such as "Expected integer".
  const instead = /^Expected \w+$/.test(message) ? `, not ${kindOf(found)}` : "";
  const unquoted = wanted.type === "string" && (typeof found === "number" || typeof found === "boolean");
  return new Problem("bad-body", `${where}: ${message}${instead}.`, unquoted ? { fix: quotesFix } : {});
}

/** For a union with an integer, such as a number of seconds, returns the error of that integer. */
function boundsOf({ schema: { anyOf }, value, errors }: ValueError): string | undefined {
  if (!Array.isArray(anyOf) || typeof value !== "number") return undefined;
  return errors[(anyOf as TSchema[]).findIndex((one) => one["type"] === "integer")]?.First()?.message;
}

/** For a union of constants, returns an error message that lists the allowed values. TypeBox's message omits them. */
function choicesOf({ anyOf }: TSchema): string | undefined {
  if (!Array.isArray(anyOf)) return undefined;
  const constants = (anyOf as TSchema[]).map((one) => one["const"] as unknown);
  return constants.includes(undefined) ? undefined : `Expected one of ${constants.map(String).join(", ")}`;
}
