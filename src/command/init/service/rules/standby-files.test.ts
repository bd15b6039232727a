import { expect, test } from "bun:test";
import { givenBy } from "../settings";
import { requiresStandbyFiles } from "./standby-files";

test.each([
  ["--standby-cacert=/etc/new", true],
  ["--standby-cert=/etc/new", true],
  ["--standby-key=/etc/new", true],
  ["--standby-password-file=/etc/new", true],
  ["--standby-key=/etc/installed", false],
  ["--standby-key=", false],
  ["--standby-of=https://other:2379", false],
  ["--cert-file=/etc/new", false],
])("%s requires usable files for the source: %p", (flag, expected) => {
  expect(requiresStandbyFiles(givenBy([flag]).variables, { KEELSON_STANDBY_KEY: "/etc/installed" })).toBe(
    expected,
  );
});
