/** What the loads refer to in one process of the member. Previews and files are created on first use. */
import { scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { type Payload, rest } from "./requests";
import { leaseId, type Revisions } from "./store";

interface Job {
  readonly id: string;
  readonly state: string;
  readonly error?: string;
}

interface Preview {
  readonly id: string;
  readonly job: string;
}

const jobTimeoutMs = 600_000;

export class Scene {
  readonly #values = new Map<string, Promise<string>>();

  readonly #makers: Readonly<Record<string, () => Promise<string>>> = {
    lease: async () => leaseId,
    member: async () => (await this.rest<{ members: { id: string }[] }>("GET", "/members")).members[0]!.id,
    job: async () =>
      (await this.rest<Preview>("POST", "/deletion-previews", { key: "/bulk/team-0/web-0" })).job,
    preview: () => this.#open("/previews", { at: "filled" }),
    deletion: () => this.#open("/deletion-previews", { prefix: "/bulk/", at: "filled" }),
    restorable: async () => this.#open("/previews", { snapshot: await this.value("snapshot") }),
    snapshot: async () => {
      const list = () => this.rest<{ snapshots: { name: string }[] }>("GET", "/snapshots");
      if ((await list()).snapshots.length === 0)
        await this.#finished((await this.rest<Job>("POST", "/snapshots")).id);
      return (await list()).snapshots[0]!.name;
    },
    backups: async () => {
      const folder = scratchDir("backups");
      await this.rest("PUT", "/backups/schedule", { when: "0 0 1 1 *", to: [folder] });
      await this.settle(jobTimeoutMs);
      await this.#finished((await this.rest<Job>("POST", "/backups")).id);
      return folder;
    },
    session: async () => {
      const response = await fetch(`${this.url}/ui/key/new`);
      const token = /name="form-token" value="([^"]*)"/.exec(await response.text())![1];
      return `${response.headers.getSetCookie()[0]!.split(";")[0]} ${token}`;
    },
  };

  constructor(
    readonly url: string,
    readonly revisions: Revisions,
  ) {
    for (const [name, revision] of Object.entries(revisions))
      this.#values.set(name, Promise.resolve(String(revision)));
  }

  rest<Result>(method: string, target: string, body?: object): Promise<Result> {
    return rest(this.url, method, target, body);
  }

  value(name: string): Promise<string> {
    return this.#values.getOrInsertComputed(name, () => this.#makers[name]!());
  }

  /** Replaces each `{name}` with its value, and `{n}` with the number of the client. */
  async resolve(template: string, client: number): Promise<string> {
    let text = template.replaceAll("{n}", String(client));
    for (const [placeholder, name] of text.matchAll(/\{(\w+)\}/g))
      text = text.replace(placeholder, await this.value(name!));
    return text;
  }

  /** Encodes a form of the console, with the cookie and the token of a session. */
  async form(fields: Readonly<Record<string, string | File>>): Promise<Payload> {
    const [cookie = "", token = ""] = (await this.value("session")).split(" ");
    const data = new FormData();
    data.append("form-token", token);
    for (const [name, value] of Object.entries(fields)) data.append(name, value);
    const encoded = new Response(data);
    const headers = { "content-type": encoded.headers.get("content-type")!, cookie, origin: this.url };
    return { headers, bytes: await encoded.bytes() };
  }

  /** Lets the jobs that a load has started run for up to `patienceMs`, cancels the rest, and closes its previews. */
  async settle(patienceMs: number): Promise<void> {
    const startMs = performance.now();
    const isIdle = async (): Promise<boolean> => {
      const running = (await this.rest<{ jobs: Job[] }>("GET", "/jobs")).jobs.filter(
        ({ state }) => state === "running",
      );
      // Some jobs cannot be canceled, and end by themselves.
      if (performance.now() - startMs > patienceMs)
        await Promise.allSettled(running.map(({ id }) => this.rest("DELETE", `/jobs/${id}`)));
      return running.length === 0;
    };
    await until("all jobs have ended", isIdle, jobTimeoutMs);
    const { previews } = await this.rest<{ previews: Preview[] }>("GET", "/previews");
    // A member has three previews at most, so only two stay open for later loads.
    const kept: string[] = [];
    for (const name of ["preview", "deletion"]) {
      const id = await this.#values.get(name);
      // A load's own previews may have replaced it.
      if (previews.some((one) => one.id === id)) kept.push(id!);
      else this.#values.delete(name);
    }
    for (const { id } of previews.filter((one) => !kept.includes(one.id))) {
      // The requests of clients that have left may still use it.
      const close = () => this.rest("DELETE", `/previews/${id}`).then(() => true);
      await untilAnswered(`preview ${id} is closed`, close, jobTimeoutMs);
    }
    this.#values.delete("restorable");
  }

  async #open(target: string, body: object): Promise<string> {
    const { id, job } = await this.rest<Preview>("POST", target, body);
    await this.#finished(job);
    return id;
  }

  async #finished(id: string): Promise<string> {
    const isDone = async (): Promise<boolean> => {
      const { state, error } = await this.rest<Job>("GET", `/jobs/${id}`);
      if (state !== "running" && state !== "done") throw new Error(`job ${id} is ${state}: ${error}`);
      return state === "done";
    };
    await until(`job ${id} is done`, isDone, jobTimeoutMs);
    return id;
  }
}
