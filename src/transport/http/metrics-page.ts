/**
 * The page /metrics in the text format of Prometheus. For
 * clients that accept gzip it is compressed to a tenth.
 */
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import type { Metrics } from "../../metrics/metrics";
import { acceptedEncodings } from "./accept-encoding";
import type { Reply } from "./health-checks";

const compress = promisify(gzip);

export class MetricsPage {
  /** The rendering of the page that is in progress. Concurrent scrapes share it, so they cost as much as one. */
  #text: Promise<string> | undefined;
  #compressed: Promise<Buffer> | undefined;

  constructor(private readonly metrics: Metrics) {}

  async answer(acceptEncoding: string | undefined): Promise<Reply> {
    const headers = { "content-type": this.metrics.contentType, vary: "Accept-Encoding" };
    if (!acceptedEncodings(acceptEncoding).has("gzip"))
      return { status: 200, body: await this.#make(), headers };
    this.#compressed ??= this.#make()
      .then((text) => compress(text))
      .finally(() => {
        this.#compressed = undefined;
      });
    return { status: 200, body: await this.#compressed, headers: { ...headers, "content-encoding": "gzip" } };
  }

  #make(): Promise<string> {
    return (this.#text ??= this.metrics.text().finally(() => {
      this.#text = undefined;
    }));
  }
}
