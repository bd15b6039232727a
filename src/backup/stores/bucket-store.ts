/** Backups in a bucket of an S3-compatible store, through Bun's client. */
import { formatDurationMs } from "../../duration";
import { BackupError } from "../backup-error";
import type { Destination } from "../destination";
import type { S3Access } from "./s3-access";
import type { Chunks, Store } from "./store";

/** Part size of multipart uploads. S3 allows 10,000 parts, so a file can have up to 78 GiB. */
const partBytes = 8 * 1024 ** 2;
/** A request fails after this long without progress. Bun's own timeout is six minutes and cannot be changed. */
const silenceMsDefault = 20_000;
/** An upload's idle timeout is this many times longer, because it reports progress only once per `partBytes`. */
const uploadPatience = 9;

const problems: readonly (readonly [code: RegExp, problem: string])[] = [
  [/^InvalidAccessKeyId$/, "does not know the access key; check the credentials"],
  [/^SignatureDoesNotMatch$/, "refuses the secret key; check the credentials"],
  [/Token/, "refuses the session token; renew the credentials"],
  [/^AccessDenied$/, "denies access; the credentials must allow to list, get, put and delete objects"],
  [/^NoSuchBucket$/, "has no such bucket; create it first"],
  [/Redirect$|^AuthorizationHeaderMalformed$/, "has the bucket in another region; give --s3-region"],
  [/^RequestTimeTooSkewed$/, "has another time than this machine; compare the clocks"],
  [/Quota|StorageFull/, "has no room; free some space"],
  [/CERT|LEAF_SIGNATURE/, "has a certificate that is not trusted; name its authority in NODE_EXTRA_CA_CERTS"],
  [/Connection|Socket|DNS|^E[A-Z_]+$/, "cannot be reached; check --s3-endpoint and the network"],
];

export class BucketStore implements Store {
  readonly destination: string;

  constructor(
    private readonly place: Extract<Destination, { kind: "bucket" }>,
    private readonly access: () => S3Access,
    private readonly silenceMs = silenceMsDefault,
  ) {
    this.destination = place.text;
  }

  async list(folder: string): Promise<string[]> {
    const prefix = this.place.prefix + (folder === "" ? "" : `${folder}/`);
    const client = this.#client();
    const names: string[] = [];
    let continuationToken: string | undefined;
    do {
      const query = { prefix, delimiter: "/", ...(continuationToken && { continuationToken }) };
      const page = await this.#answer(() => client.list(query));
      for (const { key } of page.contents ?? []) names.push(key.slice(prefix.length));
      continuationToken = page.isTruncated === true ? page.nextContinuationToken : undefined;
    } while (continuationToken !== undefined);
    return names;
  }

  async *read(path: string): AsyncIterable<Uint8Array> {
    const reader = this.#file(path).stream().getReader();
    try {
      for (;;) {
        const { done, value } = await this.#answer(() => reader.read());
        if (done) return;
        yield value;
      }
    } finally {
      reader.cancel().catch(() => {});
    }
  }

  /** Uploads through a stream. Bun's S3 `writer` is not used, because it completes the upload even after an error. */
  async write(path: string, chunks: Chunks): Promise<void> {
    const file = this.#file(path);
    const source = (async function* () {
      yield* chunks;
    })();
    let failure: unknown;
    const upload = (progressed: () => void) => {
      const stream = new ReadableStream<Uint8Array>({
        async pull(controller) {
          try {
            const { done, value } = await source.next();
            // The upload may have failed while we waited for this chunk. Throw, so that Bun does not complete it.
            if (failure !== undefined) throw failure;
            progressed();
            if (done) controller.close();
            else controller.enqueue(value);
          } catch (error) {
            failure ??= error;
            controller.error(error);
          }
        },
      });
      return file.write(new Response(stream), { partSize: partBytes, queueSize: 2 });
    };
    try {
      await this.#answer(upload, uploadPatience);
    } catch (error) {
      failure ??= error;
    }
    if (failure !== undefined) throw failure;
  }

  async remove(path: string): Promise<void> {
    const file = this.#file(path);
    await this.#answer(() => file.delete());
  }

  #client(): Bun.S3Client {
    return new Bun.S3Client({ ...this.access(), bucket: this.place.bucket });
  }

  #file(path: string): Bun.S3File {
    return this.#client().file(this.place.prefix + path);
  }

  /** Runs an S3 request with an idle timeout. Calling `progressed` restarts the timer. Throws `BackupError`. */
  async #answer<Value>(request: (progressed: () => void) => Promise<Value>, patience = 1): Promise<Value> {
    const timeoutMs = this.silenceMs * patience;
    const silence = Promise.withResolvers<never>();
    const timer = setTimeout(() => silence.reject({ code: "Timeout" }), timeoutMs);
    try {
      return await Promise.race([request(() => timer.refresh()), silence.promise]);
    } catch (error) {
      // Only the code is passed on. The server's message may repeat the access key.
      const code = /^\w{1,64}$/.exec(String((error as { code?: unknown }).code ?? ""))?.[0] ?? "UnknownError";
      if (code === "NoSuchKey") throw new BackupError("missing", `${this.destination}: a file has vanished`);
      const problem =
        code === "Timeout"
          ? `has not answered for ${formatDurationMs(timeoutMs)}; check the network`
          : (problems.find(([pattern]) => pattern.test(code))?.[1] ??
            "fails; check that it is a working S3 server");
      throw new BackupError(
        "unavailable",
        `${this.destination}: ${this.access().endpoint} ${problem} (${code})`,
      );
    } finally {
      clearTimeout(timer);
    }
  }
}
