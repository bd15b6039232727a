/** Takes, opens and restores snapshots through the REST API of a member. */
import { until } from "./until";

interface Job {
  readonly id: string;
  readonly state: string;
  readonly error?: string;
  readonly result: Readonly<Record<string, string | number | string[]>>;
}

interface Restore {
  readonly id: string;
  readonly revision: string;
  readonly revisionBefore: string;
}

export class RestoreClient {
  constructor(
    readonly url: string,
    readonly headers: Readonly<Record<string, string>> = {},
  ) {}

  /** Objects are sent as JSON. */
  send(method: string, path: string, body?: object | string): Promise<Response> {
    const isJson = typeof body === "object" && !(body instanceof Blob);
    const headers = { ...this.headers, ...(isJson ? { "content-type": "application/json" } : {}) };
    return fetch(`${this.url}/api/v1${path}`, {
      method,
      headers,
      body: isJson ? JSON.stringify(body) : ((body as Blob | string | undefined) ?? null),
    });
  }

  async ok<Answer = Record<string, unknown>>(
    method: string,
    path: string,
    body?: object | string,
  ): Promise<Answer> {
    const answer = await this.send(method, path, body);
    if (!answer.ok) throw new Error(`${method} ${path}: ${answer.status} ${await answer.text()}`);
    return (await answer.json()) as Answer;
  }

  /** Returns the result of a job, or throws its error. */
  async resultOf(id: string): Promise<Job["result"]> {
    let job!: Job;
    await until(
      "the job ends",
      async () =>
        (job = await this.ok<Job>("GET", `/jobs/${id}`)).state !== "running" ||
        Bun.sleep(20).then(() => false),
      100_000,
    );
    if (job.state !== "done") throw new Error(job.error);
    return job.result;
  }

  async run(path: string, body?: object): Promise<Job["result"]> {
    return this.resultOf((await this.ok<Job>("POST", path, body)).id);
  }

  /** Returns the path of the preview, once it is open. */
  async open(source: object = {}): Promise<string> {
    const path = source instanceof Blob ? "/preview-uploads?name=my.db" : "/previews";
    const { id, job } = await this.ok<{ id: string; job: string }>("POST", path, source);
    await this.resultOf(job);
    return `/previews/${id}`;
  }

  async restores(): Promise<Restore[]> {
    return (await this.ok<{ restores: Restore[] }>("GET", "/restores")).restores;
  }

  async put(values: Readonly<Record<string, string>>): Promise<void> {
    for (const [key, value] of Object.entries(values)) await this.ok("PUT", `/kv/${key}`, value);
  }

  async values(prefix: string): Promise<Record<string, string>> {
    const { keys } = await this.ok<{ keys: { key: string; value: string }[] }>(
      "GET",
      `/keys?prefix=${prefix}&limit=1000`,
    );
    return Object.fromEntries(keys.map(({ key, value }) => [key, value]));
  }
}
