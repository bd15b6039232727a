import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { startProblemsOf } from "../../src/command/check";
import { givenBy, optionsOf } from "../../src/command/init/service/settings";
import { TestCa } from "../../src/transport/tls/test-support";
import { scratchDir } from "../tools/server";

test("--check warns of each unusable file of a standby, and does not fail", () => {
  const directory = scratchDir("check");
  const ca = new TestCa(directory);
  const [own, other] = [ca.issue("own"), ca.issue("other")];
  const password = join(directory, "password");
  const warningsOf = (caFile: string, keyFile: string, passwordText: string) => {
    writeFileSync(password, passwordText);
    const values = {
      of: "https://source",
      cacert: caFile,
      cert: own.certFile,
      key: keyFile,
      user: "root",
      "password-file": password,
    };
    const flags = Object.entries(values).map(([name, value]) => `--standby-${name}=${value}`);
    const { problem, warnings } = startProblemsOf(optionsOf(givenBy(flags).variables), {});
    expect(problem).toBeUndefined();
    expect(warnings.join()).not.toContain("s3cret");
    return warnings;
  };
  expect(warningsOf(ca.caFile, own.keyFile, "s3cret\n")).toEqual([]);
  expect(warningsOf(ca.caFile, own.keyFile, "")).toEqual([expect.stringContaining("is empty")]);
  expect(warningsOf(join(directory, "missing"), other.keyFile, "s3cret\ns3cret\n")).toEqual([
    expect.stringMatching(/^--standby-cacert: .*ENOENT/),
    expect.stringContaining("the key does not match the certificate"),
    expect.stringContaining("--standby-password-file: has several lines"),
  ]);
});
