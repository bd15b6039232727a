import { expect, test } from "bun:test";
import type { EncryptionStatus } from "../../member/encryption/status";
import { scheduleName } from "../../state/backup-records";
import { otherKeysText } from "./encryption-summary";
import { judgeOldKeys } from "./old-keys";

type Records = Parameters<typeof judgeOldKeys>[2];

const encrypted: EncryptionStatus = {
  state: "encrypted",
  progress: 1,
  pending: [],
  masterKeyId: "new",
  masterKeyVerified: true,
  dataKey: { id: 1, fingerprint: "f", createdAtMs: 0, uses: 0 },
  dataKeyCount: 1,
};

test.each<
  [string, { status?: Partial<EncryptionStatus>; keyId?: string; progress?: object; former?: object }]
>([
  ["^verified", {}],
  ["^not-checked.*former destination.*/former", { former: { newest: { recipients: ["old"] } } }],
  ["^not-checked.*former destination", { former: { oldIdentityBackups: 1 } }],
  ["^failed.*set-aside-1-kept requires master key old", { keyId: "old" }],
  ["^failed.*data directory requires master key new", { status: { state: "decrypting" } }],
  ["^failed.*2 backups", { progress: { oldIdentityBackups: 2 } }],
  ["^not-checked.*next backup", { progress: { oldIdentityBackups: undefined } }],
  ["^not-checked.*next backup", { progress: { newest: { recipients: ["old"] } } }],
  ["^not-checked.*the database, the Raft log", { status: { dataKeyCount: 2, pending: ["rows", "log"] } }],
])("%s with %j", (expected, { status, keyId = "new", progress, former }) => {
  const recipients = ["new"];
  const get = (_kind: unknown, name: string) => ({
    value:
      name === scheduleName
        ? { schedule: { to: ["/backups"] }, recipients }
        : { newest: { recipients }, oldIdentityBackups: 0, ...progress },
  });
  const list = () => [{ name: "/former", value: { newest: { recipients }, ...former } }];
  const leftover = { path: "set-aside-1-kept", keyId, risk: "", fix: "" };
  const found = judgeOldKeys({ ...encrypted, ...status }, [leftover], { get, list } as unknown as Records);
  expect(`${found.state}: ${(found.forRoot ?? found).text}`).toMatch(new RegExp(expected));
  expect(found.advisory === true).toBe(found.state === "failed");
});

test.each([
  ["new", "No other master key is required."],
  [
    "kms:old.1",
    "Members start without the old keys, but do not discard them: kept data requires kms:old.1 on m1.",
  ],
])("the summary considers a set-aside directory with the %s key", (keyId, expected) => {
  const leftover = { path: "set-aside-1-kept", keyId, risk: "", fix: "" };
  const condition = judgeOldKeys(encrypted, [leftover], { get: () => undefined } as unknown as Records);
  expect(otherKeysText([], [{ ...condition, ...condition.forRoot, memberName: "m1" }])).toBe(expected);
  expect(otherKeysText([], [condition]).includes("do not discard")).toBe(keyId !== "new");
});

test.each([
  ["has not searched its data directory", { state: "not-checked" }, "Do not"],
  ["gives no reason", { state: "failed" }, "Do not"],
  ["keeps a data key", { state: "not-checked", reason: "data-key" }, "No other"],
  ["has backups for an old identity", { state: "failed", reason: "backup-identity" }, "No other"],
] as const)("the summary of the master keys while a member %s", (_, result, start) => {
  expect(otherKeysText([], [{ name: "old-keys", text: "", ...result }])).toStartWith(start);
});
