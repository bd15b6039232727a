/** Fields and parameters in which a plain number means seconds, and text may be a duration such as "5m". */
import { Type } from "@sinclair/typebox";
import { parseSeconds, secondsHint } from "../base/text/duration";
import { Problem } from "../api/http/problem";
import { bad, type Parameter } from "./parameters";

function secondsOf(text: string, min: number, max: number, reject: (hint: string) => never): number {
  const seconds = parseSeconds(text);
  if (seconds === undefined) reject(secondsHint);
  if (seconds < min || seconds > max) reject(`between ${min} and ${max} seconds`);
  return seconds;
}

const schemaOf = (minimum: number, maximum: number, options = {}) =>
  Type.Union([Type.Integer({ minimum, maximum }), Type.String({ minLength: 1, maxLength: 64 })], options);
const forms = 'Specify seconds, or a duration such as "5m".';

/** A field of a JSON body. `read` converts its value to seconds. */
export function secondsField(name: string, description: string, min: number, max: number) {
  const reject = (hint: string): never => {
    throw new Problem("bad-body", `The field "${name}" must be ${hint}.`);
  };
  return {
    schema: schemaOf(min, max, { description: `${description} ${forms}` }),
    read: (value: number | string): number => secondsOf(String(value), min, max, reject),
  };
}

export function secondsParameter(description: string, min: number, max: number): Parameter<number> {
  return {
    schema: schemaOf(min, max),
    description: `${description} ${forms}`,
    example: Math.max(min, Math.min(10, max)),
    read: (bytes, name) => secondsOf(Buffer.from(bytes).toString(), min, max, (hint) => bad(name, hint)),
  };
}
