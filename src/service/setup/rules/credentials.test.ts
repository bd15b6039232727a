import { expect, test } from "bun:test";
import {
  type AuthenticationFacts,
  authenticationOffId as off,
  keepsAuthentication,
  keepsReplacedPassword,
} from "./credentials";

test.each([
  ["a replaced password stays replaced", {}, true],
  ["a new password is set", { isKnown: false }, false],
  ["the current password has not been replaced", { isCurrent: true }, false],
  ["a missing user has no password to keep", { userExists: false }, false],
])("%s", (_, change, keeps) => {
  expect(keepsReplacedPassword({ isKnown: true, userExists: true, isCurrent: false, ...change })).toBe(keeps);
});

test.each<[string, Partial<AuthenticationFacts>, boolean]>([
  ["is ignored without a baseline", {}, true],
  ["is ignored if the previous file had it", { entry: { id: "", grants: off } }, true],
  ["is ignored if keelson apply has set it", { entry: { id: "", grants: "", applied: [off] } }, true],
  ["takes effect after an edit", { entry: { id: "", grants: "" } }, false],
  ["takes effect after a revert", { entry: { id: "", grants: "", former: [off] } }, false],
  ["is not overridden while authentication is disabled", { isEnabled: false }, false],
  ["is not the default", { inFile: undefined }, false],
])("authentication: false %s", (_, change, keeps) => {
  expect(keepsAuthentication({ inFile: false, isEnabled: true, entry: undefined, ...change })).toBe(keeps);
});
