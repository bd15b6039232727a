/** Declares a call between members. Its name and bytes must stay as released, because a cluster can mix releases. */
import type { Static, TSchema } from "@sinclair/typebox";
import { emptyBytes } from "../../base/bytes";
import { decodeJson, encodeJson } from "./peer-json";

export interface Codec<Value> {
  readonly encode: (value: Value) => Uint8Array;
  readonly decode: (body: Uint8Array) => Value;
}

export interface PeerMethod<Request, Response, Timeout extends number | undefined = number | undefined> {
  readonly name: string;
  readonly request: Codec<Request>;
  readonly response: Codec<Response>;
  /** Undefined if it depends on settings or on a deadline. The type check then makes each caller pass one. */
  readonly timeoutMs: Timeout;
}

export function peerMethod<Request, Response, Timeout extends number | undefined = undefined>(
  name: string,
  request: Codec<Request>,
  response: Codec<Response>,
  timeoutMs?: Timeout,
): PeerMethod<Request, Response, Timeout> {
  return { name, request, response, timeoutMs: timeoutMs as Timeout };
}

export function json<Shape extends TSchema>(shape: Shape): Codec<Static<Shape>> {
  return { encode: encodeJson, decode: (body) => decodeJson(shape, body) };
}

export const rawBytes: Codec<Uint8Array> = { encode: (bytes) => bytes, decode: (body) => body };
/** These two ignore the body that they receive, so a later release can add one. */
export const noBody: Codec<void> = { encode: () => emptyBytes, decode: () => {} };
export const emptyObject: Codec<void> = { ...noBody, encode: () => encodeJson({}) };
