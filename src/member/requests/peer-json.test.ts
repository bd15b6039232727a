import { Type } from "@sinclair/typebox";
import { expect, test } from "bun:test";
import { decodeJson, encodeJson, HexId, oneOf, PeerJsonError } from "./peer-json";

const Shape = Type.Object({
  id: HexId,
  state: oneOf("up", "down"),
  /** A field that a later release has added. */
  pauses: Type.Number({ default: 3 }),
  note: Type.Optional(Type.String()),
});

test("missing fields get their defaults, and unknown fields are ignored", () => {
  const older = { id: "a1", state: "up" };
  expect(decodeJson(Shape, encodeJson(older))).toEqual({ id: "a1", state: "up", pauses: 3 });
  const newer = { ...older, pauses: 1, note: "n", later: [{}] };
  expect(decodeJson(Shape, encodeJson(newer))).toMatchObject({ pauses: 1, note: "n" });
});

test.each([
  [{ state: "up" }, "/id"],
  [{ id: "xyz", state: "up" }, "/id"],
  [{ id: "a1", state: "asleep" }, "/state"],
  [{ id: "a1", state: "up", pauses: "many" }, "/pauses"],
  [null, "message body"],
])("%j is rejected, naming the invalid field", (message, field) => {
  expect(() => decodeJson(Shape, encodeJson(message))).toThrow(`invalid peer message: ${field}: Expected`);
});

test("invalid JSON is rejected with a PeerJsonError", () => {
  expect(() => decodeJson(Shape, Buffer.from("{"))).toThrow(PeerJsonError);
});
