import { afterAll, expect, test } from "bun:test";
import { slowTest } from "../../../test/tools/slow-test";
import { until } from "../../../test/tools/until";
import { ownCall } from "../../api/plain-call";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { noKeys } from "../../base/crypto/data-keys";
import type { OnCancel } from "../../base/ports";
import type { Member } from "../../member/member";
import { type JobContext, Jobs } from "../jobs";
import { StoredSnapshots } from "./stored-snapshots";
import type { PeerMethod } from "../../member/requests/peer-method";

/** A job whose progress nobody reads. */
const work: JobContext = { ...ownCall, progress() {} };
const root = mkdtempSync(join(tmpdir(), "keelson-snapshots-"));
afterAll(() => rmSync(root, { recursive: true }));
let count = 0;

type TakeSnapshotFile = (path: string, onCancel: OnCancel) => Promise<{ bytes: number; digest: Uint8Array }>;
type Answer = (request: unknown) => Promise<Uint8Array>;

/** Creates members that can call each other. Their snapshots are written by `takeSnapshotFile`. */
function members(takeSnapshotFile: TakeSnapshotFile, ids: readonly bigint[]): StoredSnapshots[] {
  const answers = new Map<bigint, Answer>();
  return ids.map((id) => {
    let random = 0n;
    const member = {
      id,
      options: { dataDirectory: join(root, `${count++}`) },
      state: { cluster: { members: () => ids.map((ID) => ({ ID })) } },
      calls: {
        answer: (_method: unknown, answer: Answer) => answers.set(id, answer),
        call: (to: bigint, { request }: PeerMethod<unknown, Uint8Array>, question: unknown) =>
          answers.get(to)!(request.decode(request.encode(question))),
      },
      storage: {
        encryption: { keys: noKeys },
        housekeeping: { checkpointBytes: 0 },
        snapshots: {
          pin: async (onCancel: OnCancel) => ({
            bytes: 0,
            revision: 7,
            appliedIndex: 5,
            close() {},
            fileSha256: async () => "",
            async writeFile(path: string) {
              const { bytes, digest } = await takeSnapshotFile(path, onCancel);
              this.bytes = bytes;
              return digest;
            },
          }),
        },
      },
      randomId: () => ++random,
      pause: () => Bun.sleep(1),
      yield: () => Bun.sleep(2),
      stopping: false,
    } as unknown as Member;
    return new StoredSnapshots(member, () => 1_700_000_000_000);
  });
}

/** Writes a snapshot file with the given content. */
function copyOf(path: string, content: string): Awaited<ReturnType<TakeSnapshotFile>> {
  const digest = new Uint8Array(new Bun.CryptoHasher("sha256").update(content).digest());
  writeFileSync(path, Buffer.concat([Buffer.from(content), digest]));
  return { bytes: content.length + digest.length, digest };
}

test("concurrent snapshots of one revision do not overwrite each other", async () => {
  let copies = 0;
  const [snapshots] = members(async (path) => copyOf(path, `copy ${++copies}`), [1n]);
  const taken = await Promise.all([1, 2, 3, 4].map(() => snapshots!.take(1n, work)));
  expect(new Set(taken.map(({ name }) => name)).size).toBe(4);
  for (const { name } of taken) expect(await snapshots!.verify(name, work)).toMatchObject({ sound: true });
  expect(await snapshots!.own()).toHaveLength(4);
});

test.each([
  ["this", 1n],
  ["another", 2n],
])("cancelling a snapshot on %s member returns immediately and leaves no files", async (_name, on) => {
  let path = "";
  const both = members(
    (to, onCancel) => {
      path = to;
      writeFileSync(to, "half of it");
      // A copy that only ends when it is canceled.
      return new Promise((_resolve, reject) => onCancel(() => reject(new Error("given up"))));
    },
    [1n, 2n],
  );
  const jobs = new Jobs("j", () => 0);
  const { id } = jobs.start("snapshot", ownCall, (context) => both[0]!.take(on, context));
  await until("the copy starts", () => path !== "", 60_000);
  jobs.cancel(id);
  await until("the job ends", () => jobs.get(id)!.state !== "running", 60_000);
  expect(jobs.get(id)!.state).toBe("canceled");
  expect(readdirSync(join(path, ".."))).toEqual([]);
});

slowTest.each([
  ["this", 0],
  ["another", 1],
])(
  "cancelling the check of a large snapshot on %s member returns before the check ends",
  async (_name, at) => {
    const content = "x".repeat(32 * 1024 ** 2);
    const both = members(async (path) => copyOf(path, content), [1n, 2n]);
    const { name, bytes } = await both[at]!.take(BigInt(at + 1), work);
    const jobs = new Jobs("j", () => 0);
    const { id } = jobs.start("verify", ownCall, (context) => both[0]!.verify(name, context));
    while (jobs.get(id)!.state === "running" && jobs.get(id)!.done === 0) await Bun.sleep(0);
    jobs.cancel(id);
    await until("the job ends", () => jobs.get(id)!.state !== "running", 60_000);
    expect(jobs.get(id)!.state).toBe("canceled");
    expect(jobs.get(id)!.done).toBeLessThan(bytes - 32);
  },
);

test("an incomplete pair of files left by a power failure is not listed after a restart", async () => {
  const folder = join(root, `${count}`, "snapshots");
  mkdirSync(folder, { recursive: true });
  const name = "0000000000000001-20260101T000000Z-r5";
  writeFileSync(join(folder, `${name}.json`), JSON.stringify({ name }));
  const [snapshots] = members(async (path) => copyOf(path, "copy"), [1n]);
  await until("the file is removed", () => readdirSync(folder).length === 0, 60_000);
  expect(await snapshots!.own()).toEqual([]);
  const taken = await snapshots!.take(1n, work);
  const [kept] = await snapshots!.own();
  expect(kept).toEqual(taken);
  expect(readFileSync(join(folder, `${taken.name}.snapshot`))).toHaveLength(taken.bytes);
});
