/** Reads what tells this member apart from a copy of it, and from itself before a forced recovery. */
import { readdir, readFile } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import type { Site } from "../../backup/copies";
import type { LogIndex } from "../../base/ids";
import { forcedFileName } from "../../member/data-directory";
import { identityOf } from "../../storage/directory-identity";

export async function siteOf(dataDirectory: string): Promise<Site> {
  return { directory: identityOf(dataDirectory), machine: await machineId() };
}

/** The end of the log when --force-new-cluster was last used. */
export async function forcedAtIndexOf(dataDirectory: string): Promise<LogIndex | undefined> {
  if (!(await readdir(dataDirectory)).includes(forcedFileName)) return undefined;
  const index = /\d+/.exec(await readFile(join(dataDirectory, forcedFileName), "utf8"))?.[0];
  return index === undefined ? undefined : Number(index);
}

/** Empty in a container, whose host name changes whenever it is recreated. */
async function machineId(): Promise<string> {
  const id = await readFile("/etc/machine-id", "utf8").catch(() => "");
  return id.trim() && Bun.SHA256.hash(id + hostname(), "hex").slice(0, 16);
}
