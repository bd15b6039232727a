/** Backups in a bucket of an S3-compatible store. */
import { askAgain } from "./ask-again";
import { BackupError } from "./backup-error";
import type { S3AccessProvider } from "./s3-access";
import { type Bucket, S3Client, usualBodyBytes } from "./s3-client";
import { memberAt, textAt } from "./s3-response";
import type { Chunks, Store } from "./store";

/** S3 allows 10,000 parts per upload. Planning for fewer leaves a margin for a file that is larger than expected. */
const partsWanted = 9_000;
const parallelPartsMax = 2;
const silenceMsDefault = 20_000;

export class BucketStore implements Store {
  readonly destination: string;
  readonly staleMs: number;
  readonly #client: S3Client;

  constructor(
    private readonly place: Bucket,
    access: S3AccessProvider,
    private readonly silenceMs = silenceMsDefault,
  ) {
    this.destination = place.text;
    this.staleMs = silenceMs / 4;
    this.#client = new S3Client(place, access, silenceMs);
  }

  async list(folder: string): Promise<string[]> {
    const prefix = this.place.prefix + (folder === "" ? "" : `${folder}/`);
    const names: string[] = [];
    for (let token = ""; ;) {
      const continuation = token === "" ? {} : { "continuation-token": token };
      const content = await this.#listPage({ prefix, delimiter: "/", ...continuation });
      for (const entry of [memberAt(content, "Contents") ?? []].flat())
        names.push(textAt(entry, "Key").slice(prefix.length));
      if (textAt(content, "IsTruncated") !== "true") return names;
      const next = textAt(content, "NextContinuationToken");
      // A partial list would hide the newest backups.
      if (next === "" || next === token)
        throw this.#incompatible("a truncated list without a new continuation token");
      token = next;
    }
  }

  /** Uses a listing, because the response to HEAD has no body that explains an error. */
  async size(path: string): Promise<number | undefined> {
    const key = this.place.prefix + path;
    const content = await this.#listPage({ prefix: key });
    const entry = [memberAt(content, "Contents")].flat().find((one) => textAt(one, "Key") === key);
    const size = textAt(entry, "Size");
    return /^\d+$/.test(size) ? Number(size) : undefined;
  }

  read(path: string, offset = 0): AsyncIterable<Uint8Array> {
    return this.#client.download(this.place.prefix + path, offset);
  }

  async write(path: string, chunks: Chunks, expectedBytes = 0): Promise<void> {
    const key = this.place.prefix + path;
    let uploadId: string | undefined;
    const etags: Promise<string>[] = [];
    let failure: unknown;
    let [bytes, parallelParts] = [0, 1];
    try {
      for await (const { body, isLast } of partsOf(chunks, partBytesFor(expectedBytes))) {
        if (isLast && uploadId === undefined)
          return void (await this.#client.call({ method: "PUT", key, body }));
        uploadId ??= await this.#startUpload(key);
        bytes += body.length;
        await etags.at(-parallelParts);
        if (failure !== undefined) throw failure;
        const startedAtMs = performance.now();
        const etag = this.#uploadPart(key, uploadId, etags.length + 1, body).then(
          (value) => {
            // On a slow link, a second part would only slow down the first, and the log archive.
            parallelParts = performance.now() - startedAtMs < this.silenceMs ? parallelPartsMax : 1;
            return value;
          },
          // A part can fail while the next one is being read, when nothing awaits it.
          (error: unknown) => {
            failure ??= error;
            return "";
          },
        );
        etags.push(etag);
      }
      const parts = (await Promise.all(etags)).map((ETag, at) => ({ PartNumber: at + 1, ETag }));
      if (failure !== undefined) throw failure;
      const body = Buffer.from(Bun.XML.stringify({ CompleteMultipartUpload: { Part: parts } })!);
      const query = { uploadId: uploadId! };
      const root = "CompleteMultipartUploadResult";
      await this.#client
        .call({ method: "POST", key, query, body, root, isUnderway: true })
        .catch(async (error: BackupError) => {
          // If only the response was lost, the repeated request finds that the upload no longer exists.
          if (error.s3Code !== "NoSuchUpload") throw error;
          const doubtOf = (size: number | undefined) => (size === bytes ? undefined : "incomplete");
          if ((await askAgain(this, path, () => this.size(path), { doubtOf })) !== bytes) throw error;
        });
    } catch (error) {
      // A part that arrives after the abort would stay in the bucket. The first error says more than one from the abort.
      await Promise.all(etags);
      if (uploadId !== undefined)
        await Promise.allSettled([this.#client.call({ method: "DELETE", key, query: { uploadId } })]);
      throw error;
    }
  }

  async remove(path: string): Promise<void> {
    try {
      await this.#client.call({ method: "DELETE", key: this.place.prefix + path });
    } catch (error) {
      // Unlike Amazon, some stores report an object that does not exist.
      if (!(error instanceof BackupError && error.kind === "missing")) throw error;
    }
  }

  async #listPage(filter: Readonly<Record<string, string>>): Promise<unknown> {
    const query = { "list-type": "2", ...filter };
    return (await this.#client.call({ method: "GET", key: "", query, root: "ListBucketResult" })).content;
  }

  async #startUpload(key: string): Promise<string> {
    const root = "InitiateMultipartUploadResult";
    const { content } = await this.#client.call({ method: "POST", key, query: { uploads: "" }, root });
    const uploadId = textAt(content, "UploadId");
    if (uploadId === "") throw this.#incompatible("no upload ID for a multipart upload");
    return uploadId;
  }

  async #uploadPart(key: string, uploadId: string, partNumber: number, body: Uint8Array): Promise<string> {
    const query = { partNumber: String(partNumber), uploadId };
    const { etag } = await this.#client.call({ method: "PUT", key, query, body, isUnderway: partNumber > 1 });
    if (etag === "") throw this.#incompatible("no ETag for an uploaded part");
    return etag;
  }

  #incompatible(what: string): BackupError {
    return new BackupError(
      "unavailable",
      `${this.destination}: the server sent ${what}; check that it is compatible with S3`,
    );
  }
}

/** Returns the smallest part size that fits the file into `partsWanted` parts, because parts are held in memory. */
function partBytesFor(fileBytes: number): number {
  const mebibyte = 1024 ** 2;
  return Math.max(usualBodyBytes, Math.ceil(fileBytes / partsWanted / mebibyte) * mebibyte);
}

/** Regroups chunks into parts of exactly `partBytes`, as some stores require. The last part may be smaller. */
async function* partsOf(
  chunks: Chunks,
  partBytes: number,
): AsyncIterable<{ readonly body: Uint8Array; readonly isLast: boolean }> {
  let pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      if (bytes === partBytes) {
        yield { body: Buffer.concat(pieces), isLast: false };
        [pieces, bytes] = [[], 0];
      }
      // Copied, because the source may reuse its buffer for the next chunk.
      const piece = new Uint8Array(chunk.subarray(at, at + partBytes - bytes));
      pieces.push(piece);
      bytes += piece.length;
      at += piece.length;
    }
  }
  yield { body: Buffer.concat(pieces), isLast: true };
}
