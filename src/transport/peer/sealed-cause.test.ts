import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { RestClient } from "../../client/rest-client";
import { askCause, causeHeader, sealCause } from "./sealed-cause";

const [first, second, other] = [randomBytes(32), randomBytes(32), randomBytes(32)];

async function asked(secrets: Buffer[], answer: (question: string) => string | undefined) {
  await using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ headers }) =>
      Response.json({ sealedCause: answer(headers.get(causeHeader)!) }, { status: 503 }),
  });
  const options = { authorization: undefined, tls: undefined, timeoutMs: 10_000 };
  return await askCause(new RestClient(server.url.origin, options), secrets);
}

test("the cause is told if both sides share any secret, as during a rotation", async () => {
  const answer = (question: string) => sealCause([first, second], question, "größe");
  expect(await asked([other, second], answer)).toBe("größe");
  expect(await asked([other], answer)).toBeUndefined();
});

test("a malformed question gets no answer", () => {
  for (const question of ["", "?", "AAAA", randomBytes(28).toBase64()])
    expect(sealCause([first], question, "cause")).toBeUndefined();
});

test("neither an earlier answer nor the question itself is accepted as the cause", async () => {
  let earlier: string | undefined;
  const repeat = (question: string) => (earlier ??= sealCause([first], question, "cause"));
  expect(await asked([first], repeat)).toBe("cause");
  expect(Buffer.from(earlier!, "base64").includes("cause")).toBe(false);
  expect(await asked([first], repeat)).toBeUndefined();
  expect(await asked([first], (question) => question)).toBeUndefined();
});
