/** Serves /metrics in the Prometheus text format. If the client accepts gzip, the page shrinks to about a tenth. */
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import type { Metrics } from "../../../metrics/metrics";
import { acceptedEncodings } from "../accept-encoding";
import type { Reply } from "./health-checks";

const compress = promisify(gzip);

export class MetricsPage {
  /** Set while the page is being rendered. Concurrent scrapes share this promise, so the page is rendered only once. */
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
