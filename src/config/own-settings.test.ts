/** A setting that only Keelson has is used or reported, whichever source it comes from. */
import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { slowTest } from "../../test/tools/slow-test";
import { generateIdentity } from "../base/crypto/age/keys";
import { flagNames, isOwnFlag } from "./flags";
import { parseCommandLine } from "./parse";

type Given = Readonly<Record<string, string>>;

const directory = mkdtempSync(join(tmpdir(), "keelson-settings-"));
afterAll(() => rmSync(directory, { recursive: true }));

function written(name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

const { recipient } = generateIdentity();
const managed = { peers: "127.0.0.1:1,127.0.0.1:2", name: "m1" };
const joining = { join: "http://127.0.0.1:1" };
const scheduled = { "backup-schedule": "1h", "backup-to": "/a" };
const restoring = { "restore-from": "/a" };

/** A value that is not the default, and the settings that it requires. Other flags get a path. */
const samples: Readonly<Record<string, readonly [value: string, required?: Given]>> = {
  "quota-compaction-keep": ["2h"],
  compression: ["false"],
  "fair-scheduling": ["false"],
  peers: [managed.peers],
  "cluster-size": ["5", managed],
  "cluster-secret-file": ["/b", managed],
  "force-new-cluster-on": ["m1", managed],
  join: [joining.join],
  "join-user": ["root", joining],
  "join-password-file": ["/b", { ...joining, "join-user": "root" }],
  "join-as-learner": ["true", joining],
  cacert: ["/b", joining],
  cert: ["/b", joining],
  key: ["/b", joining],
  "insecure-skip-tls-verify": ["true", joining],
  "wait-cluster-ready-timeout": ["9s"],
  "leader-priority": ["7"],
  "hold-feature-level": ["8"],
  "encryption-kms-endpoint": ["unix:///b"],
  "encryption-old-kms-endpoint": ["unix:///b"],
  "encryption-kms-poll-interval": ["9s"],
  "encryption-rotation-period": ["9h"],
  "audit-log-rotation-config-json": ['{"maxsize": 1}'],
  "rest-requests-per-second": ["9"],
  "http-client-cert-auth": ["false", { "listen-client-http-urls": "http://127.0.0.1:1" }],
  "backup-schedule": ["off"],
  "backup-to": ["/b", { "backup-schedule": "1h" }],
  "backup-keep": ["last=9", scheduled],
  "backup-log-interval": ["9s", scheduled],
  "backup-max-age": ["9h", scheduled],
  "backup-recipient": [recipient],
  "backup-recipients-file": [written("recipients", recipient)],
  "restore-series": ["0123abcd", restoring],
  "restore-backup": ["not-a-backup", restoring],
  "restore-to-revision": ["9", restoring],
  "restore-from-file": ["/b", managed],
  "prevent-empty-start": ["/b", managed],
  "s3-endpoint": ["http://127.0.0.1:1"],
  "s3-instance-role": ["true"],
  "s3-addressing-style": ["path"],
};

const flagsOf = (given: Given): string[] => Object.entries(given).map(([name, text]) => `--${name}=${text}`);
const fileOf = (given: Given): string => `--config-file=${written("config.json", JSON.stringify(given))}`;

/** The options without those that only repeat the input, or "reported" if a setting is refused or has no effect. */
function outcome(argv: readonly string[], environment: Given = {}): unknown {
  const parsed = parseCommandLine(argv, environment);
  if (parsed.kind !== "server" || parsed.options.bootstrapProblem !== undefined) return "reported";
  if (parsed.warnings.some((warning) => /ha(?:s|ve) no effect/.test(warning))) return "reported";
  return { ...parsed.options, configFile: undefined, effectiveFlags: undefined, settingOrigins: undefined };
}

slowTest.each(flagNames.filter(isOwnFlag))("%s is used or reported, from every source", (name) => {
  const [value, required = {}] = samples[name] ?? ["/b"];
  const own = { [name]: value };
  const variable = `KEELSON_${name.toUpperCase().replaceAll("-", "_")}`;
  for (const others of [required, {}]) {
    const expected = outcome(flagsOf({ ...others, ...own }));
    expect(expected).not.toEqual(outcome(flagsOf(others)));
    expect(outcome(flagsOf(others), { [variable]: value })).toEqual(expected);
    expect(outcome([fileOf({ ...others, ...own })])).toEqual(expected);
    expect(outcome([fileOf(others), ...flagsOf(own)])).toEqual(expected);
    expect(outcome([fileOf({ ...others, [name]: "" }), ...flagsOf(own)])).toEqual(expected);
    expect(outcome([fileOf(others)], { [variable]: value })).toEqual(expected);
  }
});

test("the file overrides a flag, and a flag overrides a variable, each with a warning", () => {
  const parsed = parseCommandLine(
    [fileOf({ "audit-log": "file" }), "--audit-log=flag", "--apply-file=flag"],
    {
      KEELSON_APPLY_FILE: "variable",
      KEELSON_HOLD_FEATURELEVEL: "8",
      ETCD_ROOT_PASSWORD: "secret",
    },
  );
  expect(parsed).toMatchObject({
    options: { auditLog: "file", applyFile: "flag" },
    warnings: [
      expect.stringContaining("--audit-log is ignored"),
      expect.stringContaining("did you mean KEELSON_HOLD_FEATURE_LEVEL?"),
      expect.stringContaining("ETCD_ROOT_PASSWORD; it does not enable authentication"),
      "KEELSON_APPLY_FILE is overridden by --apply-file",
    ],
  });
});
