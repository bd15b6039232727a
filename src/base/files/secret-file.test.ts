import { expect, test } from "bun:test";
import { onlySecretOf, readSmallFile } from "./secret-file";

const passwordIn = (text: string): string => onlySecretOf(Buffer.from(text), "password");

test.each([
  ["# For the application\r\n\r\n pä ss\r\n  # Ask before changing\r\n", " pä ss"],
  ["#4x!k\n", "#4x!k"],
  ["A1=b\n", "A1=b"],
  ["\n", ""],
])("the secret in %j is %j", (text, secret) => expect(passwordIn(text)).toBe(secret));

test.each([
  ["# Put the password here\n", "has only comments"],
  ["one\ntwo\n", "has several lines"],
  ["USER=root\nexport PASSWORD=one\n", "is an environment file"],
])("%j is refused", (text, cause) => expect(() => passwordIn(text)).toThrow(cause));

test("an unbounded file is rejected", () =>
  expect(() => readSmallFile("/dev/zero")).toThrow("is larger than"));
