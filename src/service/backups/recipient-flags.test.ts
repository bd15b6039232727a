import { expect, test } from "bun:test";
import { recordsOf } from "../../backup/test-support";
import { encryptedBackupsLevel } from "../../base/feature-level";
import { silentLogger } from "../../base/log";
import type { Member } from "../../member/member";
import type { StoredSchedule } from "../../state/backup-records";
import { RecipientFlags } from "./recipient-flags";

function start(stored: StoredSchedule, wanted: string[] | undefined, featureLevel = encryptedBackupsLevel) {
  const cluster = { members: () => [{ ID: 1n, name: "m1" }] };
  const state = { featureLevel, cluster, namedRecords: recordsOf(stored) };
  const calls = { callAll: async () => [{ id: 1n, response: { recipients: wanted?.join() } }] };
  const member = {
    state,
    calls,
    linearizable: async () => {},
    pause: () => Bun.sleep(0),
  } as unknown as Member;
  const store = async (change: object) => void Object.assign(stored, change);
  return { state, flags: new RecipientFlags({ member, log: silentLogger }, wanted, store) };
}

test("only changed flags replace the recipients", async () => {
  const stored: StoredSchedule = { setAtMs: 0 };
  const after = async (wanted: string[] | undefined) => {
    await start(stored, wanted).flags.settled;
    return stored.recipients;
  };
  expect(await after(["a"])).toEqual(["a"]);
  expect(await after(undefined)).toEqual(["a"]);
  Object.assign(stored, { recipients: ["set by REST"] });
  expect(await after(["a"])).toEqual(["set by REST"]);
  // Once all voters have had other flags, the first ones count as changed.
  expect(await after(["set by REST"])).toEqual(["set by REST"]);
  expect(await after(["a"])).toEqual(["a"]);
  expect(await after([])).toEqual([]);
});

test.each([encryptedBackupsLevel, 0])(
  "without a quorum at level %d, no upgrade is suggested",
  (featureLevel) => {
    const member = {
      state: { featureLevel },
      linearizable: () => new Promise(() => {}),
    } as unknown as Member;
    const flags = new RecipientFlags({ member, log: silentLogger }, ["a"], async () => {});
    expect(flags.uploadProblem).toContain("not stored in the cluster yet");
  },
);

test("a member with recipients uploads nothing until all members support them", async () => {
  const stored: StoredSchedule = { setAtMs: 0 };
  const { state, flags } = start(stored, ["a"], encryptedBackupsLevel - 1);
  await flags.settled;
  expect([stored.recipients, flags.uploadProblem]).toEqual([undefined, expect.stringContaining("0.3.0")]);
  state.featureLevel = encryptedBackupsLevel;
  while (flags.uploadProblem !== undefined) await Bun.sleep(1);
  expect(stored.recipients).toEqual(["a"]);
});
