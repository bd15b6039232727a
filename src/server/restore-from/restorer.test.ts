import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { startS3Link } from "../../../test/tools/s3-link";
import { s3Error, startS3Mock } from "../../../test/tools/s3-mock";
import { scratchDir } from "../../../test/tools/server";
import { TestCluster } from "../../backup/test-support";
import { foundCluster } from "../../member/membership/bootstrap";
import { systemClock } from "../../base/system";
import { choiceCodec } from "./choice";
import { RestoreFile } from "./restore-file";
import { Restorer } from "./restorer";

const silent = () => {};

const founding = foundCluster("m", [{ name: "m", peerUrls: ["http://m:2380"] }], "token");

function restorerAt(endpoint: string) {
  const folder = scratchDir("restorer");
  const [dataDirectory, credentialsFile] = [join(folder, "data"), join(folder, "credentials")];
  mkdirSync(dataDirectory);
  writeFileSync(credentialsFile, "[default]\naws_access_key_id = id\naws_secret_access_key = secret\n");
  const warnings: string[] = [];
  const time = { nowMs: 0 };
  const restorer = new Restorer(
    { destination: "s3://backups" },
    { dataDirectory, s3: { endpoint, region: "us-east-1", credentialsFile } },
    {
      clock: {
        ...systemClock,
        monotonicMs: () => time.nowMs,
        after: (_delayMs, callback) => systemClock.after(0, callback),
      },
      log: { info: silent, warn: (message) => void warnings.push(message) },
      progressed: silent,
    },
  );
  return { restorer, dataDirectory, warnings, time };
}

test("a read-only bucket suffices, a failed download backs off, and a state mismatch leaves no data", async () => {
  using bucket = startS3Mock({
    intercept: ({ method }) => (method === "GET" ? undefined : s3Error(403, "AccessDenied")),
  });
  const cluster = new TestCluster(bucket.objects);
  const runner = cluster.elect({ keep: "2" });
  const [older, newer] = [await runner.backUp(), await runner.backUp()];
  const { restorer, dataDirectory, warnings, time } = restorerAt(bucket.endpoint);
  const flipBit = () => void (bucket.objects.get(`${newer.name}.db`)![40]! ^= 1);
  const downloads = () => bucket.requests.filter(({ url }) => url.endsWith(".db")).length;

  flipBit();
  await expect(restorer.choose(silent)).rejects.toThrow(`--restore-backup ${older.name}`);
  flipBit();
  const before = downloads();
  await expect(restorer.choose(silent)).rejects.toThrow("is corrupt");
  expect(downloads()).toBe(before);
  time.nowMs += 5_000;
  const choice = choiceCodec.decode(await restorer.choose(silent));
  expect(choice.restored).toMatchObject({ source: "s3://backups", backup: newer.name, revision: 1 });

  const other = choiceCodec.encode({ ...choice, point: { ...choice.point, digest: "0".repeat(64) } });
  // `rejects` would wait in a nested event loop, which gets no more messages from the trial's Worker.
  expect(await restorer.build(other, founding, silent).catch(String)).toContain(
    "differs from the selected state",
  );
  expect(readdirSync(dataDirectory)).toEqual([]);
  await restorer.build(choiceCodec.encode(choice), founding, silent);
  expect(warnings).toEqual([expect.stringContaining("cannot record the new revision")]);
});

test.each(["continued", "given up for a newer backup"])(
  "a failed attempt is %s, and leaves no mark",
  async (sequel) => {
    let isDown = true;
    using bucket = startS3Mock({
      intercept: ({ headers }) => (isDown && headers.has("range") ? s3Error(403, "AccessDenied") : undefined),
    });
    using link = await startS3Link(bucket.endpoint, ({ bytes }) => (isDown && bytes > 4e6 ? 4e6 : undefined));
    const cluster = new TestCluster(bucket.objects);
    cluster.put("key", randomBytes(2.5e6).toString("hex"));
    const runner = cluster.elect();
    let backup = await runner.backUp();
    const { restorer, dataDirectory, warnings } = restorerAt(link.endpoint);
    for (let attempts = 0; attempts < 2; attempts++)
      expect(await restorer.choose(silent).catch(String)).toContain("denied access");
    isDown = false;
    if (sequel !== "continued") {
      backup = await runner.backUp();
      link.takeCounts();
    }
    await restorer.choose(silent);
    const choice = await restorer.choose(silent);
    expect(choiceCodec.decode(choice).restored.backup).toBe(backup.name);
    const marks = () => [...bucket.objects.keys()].filter((key) => key.startsWith("restore-r")).length;
    expect(marks()).toBe(0);
    await restorer.build(choice, founding, silent);
    expect(link.takeCounts().download.bytes / backup.bytes).toBeWithin(1, 1.5);
    expect([marks(), warnings, readdirSync(dataDirectory).sort()]).toEqual([1, [], ["log", "state-1"]]);
  },
);

test("the restore file is read again, and only an empty one means no restore", async () => {
  const path = join(scratchDir("restore-file"), "file");
  let nowMs = 0;
  const file = new RestoreFile(path, { monotonicMs: () => nowMs }, (source) => ({
    source: JSON.stringify(source),
    choose: async () => "",
    build: async () => {},
  }));
  const hookWith = (text: string | undefined) => {
    if (text === undefined) rmSync(path);
    else writeFileSync(path, text);
    nowMs += 1_000;
    return file.hook;
  };
  expect(hookWith("\n")).toBeUndefined();
  const text = "s3://backups/a/\r\nseries=0123abcd\nto-revision=7\n";
  const hook = hookWith(text)!;
  expect(JSON.parse(hook.source)).toEqual({ destination: "s3://backups/a", series: "0123abcd", revision: 7 });
  expect(hookWith(text)).toBe(hook);
  for (const [bad, problem] of [
    ["/b\nseries=new", "is not a valid series ID"],
    ["/b\n/c", "only series="],
    ["series=0123abcd", "the first line must be the backup destination"],
    ["x".repeat(5_000), "at most 4096 bytes"],
    [undefined, "ENOENT"],
  ] as const)
    await expect(hookWith(bad)!.choose(silent)).rejects.toThrow(problem);
});

test.each([
  ["continues with its plan, and warns", 0, 1],
  ["starts over if it has long been stuck", 11 * 60_000, 0],
])("a failed attempt on a source that keeps archiving %s", async (_, stuckMs, lacking) => {
  let isDown = true;
  using bucket = startS3Mock({
    intercept: ({ headers }) => (isDown && headers.has("range") ? s3Error(403, "AccessDenied") : undefined),
  });
  using link = await startS3Link(bucket.endpoint, ({ bytes }) => (isDown && bytes > 2e6 ? 2e6 : undefined));
  const cluster = new TestCluster(bucket.objects);
  cluster.put("key", randomBytes(1.25e6).toString("hex"));
  const runner = cluster.elect({ logInterval: "1s" });
  await runner.backUp();
  const { restorer, warnings, time } = restorerAt(link.endpoint);
  expect(await restorer.choose(silent).catch(String)).toContain("denied access");
  isDown = false;
  cluster.put("later");
  await runner.archive(false);
  time.nowMs += stuckMs;
  const choice = await restorer.choose(silent);
  expect(choiceCodec.decode(choice).restored.revision).toBe(cluster.state.revision - lacking);
  expect(warnings.filter((one) => one.includes("newer writes")).length).toBe(lacking);
  await restorer.build(choice, founding, silent);
});
