import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { startS3Link } from "../../test/tools/s3-link";
import { s3Error, startS3Mock } from "../../test/tools/s3-mock";
import { scratchDir } from "../../test/tools/server";
import { StallTimer } from "../client/stalls";
import { BackupError } from "./backup-error";
import { BucketStore } from "./bucket-store";
import { readWhole } from "./checked";
import { FolderFiles } from "./folder-files";
import type { FolderHelper } from "./folder-port";
import { FolderStore } from "./folder-store";
import { keys, large, placeIn, small, storeAt } from "./test-support";

const content = randomBytes(600_000);
const impatient = (endpoint: string) =>
  new BucketStore(placeIn("backups"), () => ({ ...keys, endpoint }), 300);
const readsContent = async (store: BucketStore | FolderStore) =>
  (await readWhole(store, "file", Infinity)).equals(content);

test.concurrent.each(["honours", "ignores"])(
  "a download resumes if the server %s the range",
  async (manner) => {
    using s3 = startS3Mock({
      intercept: ({ headers }) => void (manner === "ignores" && headers.delete("range")),
    });
    s3.objects.set("a=b/file", content);
    const cuts = [200_000, 50, 300_000];
    using link = await startS3Link(s3.endpoint, () => cuts.shift());
    expect(await readsContent(storeAt(link.endpoint))).toBe(true);
    expect(cuts).toEqual([]);
  },
);

test.concurrent("a download does not join two versions of an object", async () => {
  using s3 = startS3Mock({ intercept: () => void s3.objects.set("a=b/file", randomBytes(600_000)) });
  using link = await startS3Link(s3.endpoint, () => 300_000);
  expect(await readsContent(storeAt(link.endpoint)).catch(String)).toContain("replaced an object");
});

test.concurrent.each(["hangs", "trickles", "ends early"])(
  "a download or listing that %s is repeated",
  async (manner) => {
    const pull = async (stream: ReadableStreamDefaultController) => {
      await Bun.sleep(20);
      if (manner === "ends early") stream.close();
      else if (manner === "trickles") stream.enqueue(Buffer.from(" "));
      else await new Promise(() => {});
    };
    const seen = new Set<string>();
    using s3 = startS3Mock({
      intercept({ url }) {
        if (seen.size === seen.add(url).size) return undefined;
        if (url.includes("?"))
          return new Response(
            new ReadableStream({
              start: (stream) => stream.enqueue(Buffer.from("<ListBucketResult>")),
              pull,
            }),
          );
        const headers = { etag: `"${Bun.MD5.hash(spaces, "hex")}"`, "content-range": "bytes 0-9999/10000" };
        return new Response(
          new ReadableStream({ start: (stream) => stream.enqueue(Buffer.from(" ")), pull }),
          { status: 206, headers },
        );
      },
    });
    const spaces = Buffer.alloc(10_000, " ");
    s3.objects.set("a=b/file", spaces);
    expect(await impatient(s3.endpoint).list("")).toEqual(["file"]);
    expect((await readWhole(impatient(s3.endpoint), "file", Infinity)).equals(spaces)).toBe(true);
  },
);

test.concurrent("a request body that is being taken does not time out, however long it takes", async () => {
  const timer = new StallTimer();
  const send = async (): Promise<void> => {
    for await (const _ of timer.bodyOf(content, 300) as ReadableStream) await Bun.sleep(60);
  };
  await timer.within(300, send());
  expect(await timer.within(1, new Promise(() => {})).catch(String)).toContain("stopped responding");
});

test.concurrent("an upload survives a cut part, and the loss of the response that completes it", async () => {
  let completions = 0;
  using s3 = startS3Mock({
    intercept: ({ method, url }) =>
      method === "POST" && url.includes("uploadId") && ++completions > 1
        ? s3Error(404, "NoSuchUpload")
        : undefined,
  });
  const uncut = new Set(["?partNumber=1", "?uploadId"]);
  using link = await startS3Link(s3.endpoint, ({ request, bytes }) =>
    uncut.delete(/\?partNumber=1|\?uploadId/.exec(request)?.[0] ?? "") ? bytes >> 1 : undefined,
  );
  await storeAt(link.endpoint).write("file", [large]);
  expect([completions, uncut.size, s3.objects.get("a=b/file")!.equals(large)]).toEqual([2, 0, true]);
});

test.concurrent.each([
  [403, "InvalidObjectState", "archive storage class", 1],
  [400, "KMS.DisabledException", "KMS key", 1],
  [403, "AllAccessDisabled", "contact the provider", 1],
  [400, "KMS.ThrottlingException", "try again later", 6],
  [409, "OperationAborted", "try again later", 6],
  [503, "XMinioServerNotInitialized", "try again later", 6],
  [400, "IncompleteBody", "check the network", 6],
])("%i %s gets the advice '%s' after %i attempts", async (status, code, advice, attempts) => {
  using s3 = startS3Mock({ intercept: () => s3Error(status, code) });
  expect(await storeAt(s3.endpoint).write("file", [small]).catch(String)).toMatch(
    new RegExp(`${advice}.*\\(${code}\\)`),
  );
  expect(s3.requests).toHaveLength(attempts);
});

test.concurrent("a read from a folder resumes after errors", async () => {
  const root = scratchDir("bad-mount");
  writeFileSync(join(root, "file"), content);
  const files = new FolderFiles(root);
  let reads = 0;
  const helper = {
    exited: new Promise(() => {}),
    open: files.open.bind(files),
    close: files.close.bind(files),
    read: (file: number) =>
      ++reads % 2 === 0 ? Promise.reject(new BackupError("unavailable", "ESTALE")) : files.read(file),
  } as FolderHelper;
  const clock = {
    after: (delayMs: number, callback: () => void) => (delayMs < 1_000 && callback(), () => {}),
  };
  expect(await readsContent(new FolderStore(root, { clock, startHelper: () => helper }))).toBe(true);
});
