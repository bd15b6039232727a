import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ownCall } from "../../api/plain-call";
import type { RestorePoint } from "../../backup/restore-plan";
import { TestCluster } from "../../backup/test-support";
import { noKeys } from "../../base/crypto/data-keys";
import { refuse } from "../../base/errors";
import { noMember } from "../../base/ids";
import { backupProgressKind } from "../../state/backup-records";
import { Backups } from "./backups";

const root = mkdtempSync(join(tmpdir(), "keelson-backups-"));
afterAll(() => rmSync(root, { recursive: true }));

// The destination has a backup of revision 1, and the log up to revision 2.
const destination = join(root, "backups");
const cluster = new TestCluster();
const runner = cluster.elect({ logInterval: "1s" });
await runner.tick();
cluster.put("archived");
await runner.archive(true);
for (const [path, bytes] of cluster.files) await Bun.write(join(destination, path), bytes);

const healthy = {
  leader: 1n,
  revision: 2,
  archiveError: undefined as string | undefined,
  logInterval: "1s",
  series: cluster.progress!.series,
  checkpointBytes: 0,
};

/** Finds and fetches a point on a member in the given situation. Returns its revision. */
async function restore(point: RestorePoint, situation: Partial<typeof healthy>): Promise<number> {
  const { leader, revision, archiveError, logInterval, series, checkpointBytes } = {
    ...healthy,
    ...situation,
  };
  const schedule = { to: [destination], logInterval };
  const get = (kind: unknown) => ({
    value: kind === backupProgressKind ? { series } : { schedule },
  });
  const member = {
    view: { leader },
    options: {},
    state: { revision, namedRecords: { get, versionOf: () => 0 }, onRecordChange() {} },
    storage: { encryption: { keys: noKeys }, housekeeping: { checkpointBytes } },
    calls: {
      answerLazily() {},
      async callLeader() {
        if (leader === noMember) throw refuse("noLeader");
        return [{ destination, error: archiveError }];
      },
    },
  };
  const backups = new Backups({ member } as never, {
    settled: Promise.resolve(),
    backupRecipients: undefined,
    s3: { endpoint: undefined, region: undefined, credentialsFile: undefined },
  });
  const { fetch } = await backups.find(destination, point);
  const path = join(mkdtempSync(join(root, "fetched-")), "db");
  return (await fetch(path, { ...ownCall, progress() {} })).revision;
}

test.each([
  ["the bucket is full", { archiveError: "the bucket is full" }],
  ["no leader", { leader: noMember }],
  ["not archived yet", { revision: 3 }],
])(
  "restoring the latest state fails and suggests a restorable point in time: %s",
  async (reason, situation) => {
    const refusal = await restore({}, situation).then(String, String);
    expect(refusal).toContain(reason);
    const timeMs = Date.parse(/restore to (\S+),/.exec(refusal)![1]!);
    expect(await restore({ timeMs }, situation)).toBe(2);
  },
);

test("a point beyond the archive is refused with the reason why archiving failed", async () => {
  await expect(restore({ revision: 3 }, { leader: noMember })).rejects.toThrow(
    /no leader.*cannot restore revision 3/,
  );
});

test.each([
  ["all is archived", {}],
  ["archiving is off", { leader: noMember, revision: 3, logInterval: "off" }],
  ["the backups are another cluster's", { leader: noMember, revision: 3, series: "00000000" }],
])("the newest state is restored when %s", async (_when, situation) => {
  expect(await restore({}, situation)).toBe(2);
});

test("fetching a backup leaves free space for the next checkpoint", async () => {
  expect(await restore({}, { checkpointBytes: 2 ** 52 }).catch(String)).toContain(
    "not enough free disk space",
  );
});
