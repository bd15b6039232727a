import { expect, test } from "bun:test";
import { GrpcCode, publicMessageOf, refuse, StoreError } from "../errors";
import { type Literal, PublicError, type PublicText, publicText } from "./public-text";

test("only literals and numbers make a public text", () => {
  const outside = String("password");
  expect<string>(publicText`${publicText`index`} ${7}\n`).toBe("index 7\n");
  // @ts-expect-error A string cannot be interpolated.
  void publicText`cause: ${outside}`;
  // @ts-expect-error A concatenation is no longer public.
  void ((publicText`cause: ` + outside) satisfies PublicText);
  const literal = <Text extends string>(text: Literal<Text>) => text;
  literal("fixed");
  // @ts-expect-error A template with a string is not a literal.
  literal(`cause: ${outside}`);
  // @ts-expect-error Neither is a plain string.
  void new PublicError(outside);
});

test("of an error, only the fixed part is public", () => {
  expect<string>(publicMessageOf(new PublicError(publicText`fixed`))).toBe("fixed");
  const detailed = new StoreError(GrpcCode.unavailable, "no leader: password", true, "noLeader");
  expect<string>(publicMessageOf(detailed)).toBe(refuse("noLeader").message);
  for (const error of [new Error("password"), new StoreError(GrpcCode.unknown, "password"), "password"])
    expect(publicMessageOf(error)).not.toContain("password");
});
