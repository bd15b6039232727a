/**
 * JSON that is written piece by piece, because it is large or never ends. Each function takes a schema only so that the
 * compiler checks the value against it, as it does for complete responses.
 */
import type { Static, TSchema } from "@sinclair/typebox";
import { type Answer, type JsonAnswer, jsonText } from "../api/http/answer";
import type { Rejecting, Sendable, UnknownFields } from "./response-types";

type Exactly<Value, Schema extends TSchema> = Value &
  NoInfer<Rejecting<UnknownFields<Value, Static<Schema>>>>;

/** The JSON text of one value, such as an item of a list or a message of a stream. */
export function pieceOf<Schema extends TSchema, const Value extends Sendable<Static<Schema>>>(
  _schema: Schema,
  value: Exactly<Value, Schema>,
): string {
  return jsonText(value);
}

const marker = "\0";
const markerText = JSON.stringify(marker);

/** Stands for the list whose items the caller of {@link frameOf} writes. */
export const streamedItems = [marker] as readonly unknown[] as readonly never[];

/** The JSON text before and after the items of a list. */
export interface Frame {
  readonly start: string;
  readonly end: string;
}

/** `value` has {@link streamedItems} in place of the list. It must not contain text from users. */
export function frameOf<Schema extends TSchema, const Value extends Sendable<Static<Schema>>>(
  _schema: Schema,
  value: Exactly<Value, Schema>,
): Frame {
  const text = jsonText(value);
  const at = text.indexOf(markerText);
  return { start: text.slice(0, at), end: text.slice(at + markerText.length) };
}

/** A response with status 200 whose body consists of such pieces. */
export function answerInPieces<Schema extends TSchema>(
  _schema: Schema,
  answer: Required<Omit<Answer, "status">>,
): JsonAnswer<200, Static<Schema>> {
  return { status: 200, ...answer } as JsonAnswer<200, Static<Schema>>;
}
