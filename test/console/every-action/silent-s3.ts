/** An S3 endpoint that holds its responses back. A job that reads from it runs for as long as a test needs. */
import { s3Error } from "../../tools/s3-mock";

export class SilentS3 {
  readonly #listed = new Set<string>();
  #gate = Promise.withResolvers<void>();
  readonly #server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    fetch: async ({ url }) => {
      // The first listing of such a folder is the check that precedes a job.
      if (!url.includes("checked-") || this.#listed.has(url))
        return this.#gate.promise.then(() => s3Error(403, "AccessDenied"));
      this.#listed.add(url);
      return new Response("<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>");
    },
  });

  get endpoint(): string {
    return this.#server.url.origin;
  }

  /** Refuses the requests that are waiting. Even a canceled job ends only then. */
  release(): void {
    this.#gate.resolve();
    this.#gate = Promise.withResolvers();
  }

  stop(): Promise<void> {
    return this.#server.stop(true);
  }
}
