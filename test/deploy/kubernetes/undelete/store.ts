/** Writes earlier values back into the store of a cluster, through each of Keelson's interfaces. */
import { expect } from "bun:test";
import { join } from "node:path";
import { bytes, type Stage } from "../../../compat/migration/support";
import { keelson } from "../../../compat/standby/support";
import { type Visited, Visitor } from "../../../console/visitor";
import { RestoreClient } from "../../../tools/restores";
import { scratchDir } from "../../../tools/server";

export interface Outcome {
  readonly code: number;
  /** Standard output and standard error. */
  readonly text: string;
}

/** Kubernetes keeps writing Events and Leases, which a restore of all keys may have to skip. */
export function expectPaused({ code, text }: Outcome): void {
  expect(code, text).toBeOneOf([0, 3]);
  expect(text).not.toContain("could not pause");
}

export class Store {
  constructor(
    private readonly stage: Stage,
    readonly url: string,
  ) {}

  async revision(): Promise<bigint> {
    return (await this.stage.client(this.url).call("range", { key: bytes("any") })).header!.revision;
  }

  /** All values that the keys under `prefix` have had since `revision`, as one text. */
  async valuesSince(prefix: string, revision: bigint): Promise<string> {
    const client = this.stage.client(this.url);
    const range = { key: bytes(prefix), rangeEnd: bytes(`${prefix}~`) };
    let text = "";
    for (let at = await this.revision(); at >= revision; at--)
      for (const { value } of (await client.call("range", { ...range, revision: at })).kvs)
        text += Buffer.from(value).toString();
    return text;
  }

  start(...words: string[]) {
    return keelson(this.stage, ...words, `--endpoints=${this.url}`);
  }

  async run(...words: string[]): Promise<Outcome> {
    const run = this.start(...words);
    const code = await run.child.exited;
    return { code, text: (await run.output(code)) + run.said() };
  }

  restoreKeys(prefix: string, revision: bigint, ...flags: string[]): Promise<Outcome> {
    return this.run("restore", `--prefix=${prefix}`, `--to-revision=${revision}`, "--yes", ...flags);
  }

  /** Returns the path of the file. */
  async saveSnapshot(): Promise<string> {
    const file = join(scratchDir("snapshot"), "snapshot.db");
    await this.start("ctl", "snapshot", "save", file).output();
    return file;
  }

  async importExport(prefix: string, revision: bigint): Promise<Outcome> {
    const file = join(scratchDir("export"), "keys.ndjson");
    await this.start("export", prefix, `--at=${revision}`, `--output=${file}`).output();
    return this.run("import", file, "--overwrite", "--yes");
  }

  /** Returns the answer, or the result of the job. */
  async undoWithRest(prefix: string, revision: bigint): Promise<object> {
    const api = new RestoreClient(this.url);
    const answer = await api.ok<{ id?: string }>("POST", "/keys/undo", { prefix, from: String(revision) });
    return answer.id === undefined ? answer : api.resultOf(answer.id);
  }

  /** Returns the text of the last page. */
  async undoInConsole(prefix: string, revision: bigint): Promise<string> {
    const visitor = new Visitor(this.url);
    const compared = await visitor.finished(`/ui/keys/compare?prefix=${prefix}&from=${revision}`);
    return confirm(visitor, await visitor.submit(compared.form("/ui/keys/undo"), { undo: "all" }));
  }

  /** Returns the text of the last page. */
  async restoreVersionInConsole(key: string, revision: bigint): Promise<string> {
    const visitor = new Visitor(this.url);
    return confirm(visitor, await visitor.get(`/ui/key/restore?k=${key}&rev=${revision}`));
  }
}

/** Confirms each page that offers to write, and waits for a job that this starts. */
async function confirm(visitor: Visitor, page: Visited): Promise<string> {
  if (page.url.startsWith("/ui/jobs/")) return (await visitor.ended(page)).text;
  const form = page.forms.find(({ action }) => ["/ui/keys/write", "/ui/key/save"].includes(action));
  return form === undefined || page.status !== 200 ? page.text : confirm(visitor, await visitor.submit(form));
}
