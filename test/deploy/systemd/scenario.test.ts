import { expect, test } from "bun:test";
import { flagNames, flagOf } from "../../../src/config/flags";
import { scenarioOf } from "./scenario";

test("every flag that names a path takes part in the installer's first 100 seeds", () => {
  const namesPath = /-(?:file|dir|command|kms-endpoint)$|^listen-|^(?:cacert|cert|key|auth-token)$/;
  const expected = flagNames.filter((name) => {
    const { status, type, description } = flagOf(name);
    const mentionsPath = /\b(?:files?|director(?:y|ies)|socket)\b/.test(description) && !type.standsAlone;
    return status.kind === "implemented" && (namesPath.test(name) || mentionsPath);
  });
  const used = new Set(Array.from({ length: 100 }, (_, at) => [...scenarioOf(at + 1).used]).flat());
  expect([...expected, "config-file"].filter((name) => !used.has(name))).toEqual([]);
  expect(expected.length).toBeGreaterThan(35);
});
