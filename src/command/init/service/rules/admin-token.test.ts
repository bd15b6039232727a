import { expect, test } from "bun:test";
import {
  decideTokenUpdate,
  mustDisableCopy,
  placeholderOf,
  requireNotRevoked,
  type TokenFacts,
} from "./admin-token";
import { bothEdited, type CopyVerdict, keep, take, untrustedOriginal } from "./copy-updates";

const token = Buffer.from("0123456789abcdefghijklmnopqrstuvwxyz\n");
const comment = Buffer.from(`#${token}`);
const invalid = Buffer.from("short");

test.each([
  ["missing", undefined, "is missing"],
  ["unreadable", { mode: 0o200, content: token }, "no read permission"],
  ["commented out", { mode: 0o600, content: comment }, "commented out"],
  ["invalid", { mode: 0o600, content: invalid }, "found only 5"],
  ["unreadable and invalid", { mode: 0, content: invalid }, "no read permission"],
])("an original that is %s revokes the token", (_state, original, reason) => {
  expect(() => requireNotRevoked(original)).toThrow(reason);
});

test("any read permission keeps a token valid", () => {
  for (const mode of [0o400, 0o040, 0o004])
    expect(() => requireNotRevoked({ mode, content: token })).not.toThrow();
});

const usual: TokenFacts = {
  isOriginalChanged: false,
  isCopyEdited: false,
  isOriginalNewer: false,
  isSameToken: false,
  isTrusted: true,
};
const changed = { isOriginalChanged: true };
const conflicting = { ...changed, isCopyEdited: true, isTrusted: false };

test.each<[string, Partial<TokenFacts>, CopyVerdict]>([
  ["an original that was only touched changes nothing", { isOriginalNewer: true, isSameToken: true }, keep],
  ["the owner of an unchanged original does not matter", { isTrusted: false }, keep],
  ["an edit of only the copy stays", { isCopyEdited: true }, keep],
  [
    "a later write of the original revokes that edit",
    { isCopyEdited: true, isOriginalNewer: true },
    bothEdited,
  ],
  ["a new token is taken", changed, take],
  ["another user's token is refused", { ...changed, isTrusted: false }, untrustedOriginal],
  ["an edit is reported before the owner", conflicting, bothEdited],
  ["the same token overrides both refusals", { ...conflicting, isSameToken: true }, take],
])("token update: %s", (_rule, facts, verdict) => {
  expect(decideTokenUpdate({ ...usual, ...facts })).toEqual(verdict);
});

test.each([
  ["a usable token stays", "keep", token, false],
  ["a refusal disables a usable token", "refuse", token, true],
  ["a placeholder is written only once", "refuse", Buffer.from(placeholderOf("1")), false],
  ["a comment becomes a placeholder", "keep", comment, true],
  ["an invalid token becomes a placeholder", "keep", invalid, true],
  ["a missing file becomes a placeholder", "refuse", undefined, true],
] as const)("token copy: %s", (_rule, verdict, copy, isDisabled) => {
  expect(mustDisableCopy(verdict, copy)).toBe(isDisabled);
});
