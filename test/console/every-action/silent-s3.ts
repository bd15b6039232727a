/** An S3 endpoint that delays its responses, so that a job that reads from it runs for as long as a test needs. */
import { s3Error } from "../../tools/s3-mock";

export class SilentS3 {
  readonly #listed = new Set<string>();
  #gate = Promise.withResolvers<void>();
  readonly #server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    fetch: async ({ url }) => {
      // Answer the first listing of a "checked-" folder immediately: that request is the check before the job starts.
      if (!url.includes("checked-") || this.#listed.has(url))
        return this.#gate.promise.then(() => s3Error(403, "AccessDenied"));
      this.#listed.add(url);
      return new Response("<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>");
    },
  });

  get endpoint(): string {
    return this.#server.url.origin;
  }

  /** Rejects the pending requests. A job cannot finish before this call, even if it was canceled. */
  release(): void {
    this.#gate.resolve();
    this.#gate = Promise.withResolvers();
  }

  stop(): Promise<void> {
    return this.#server.stop(true);
  }
}
