/** Checks that the service would be the same member, with the same data. */
import { readdirSync } from "node:fs";
import type { ServerOptions } from "../../../config/server-options";
import { systemDisk } from "../../../storage/disk";
import { openKeyRingWith } from "../../../storage/encryption/open-ring";
import { readSecretFile } from "../../../transport/peer/cluster-secret";
import { hasData, located } from "./directories";

/** The default data directories here that contain data. */
export function dataInWorkingDirectory(): string[] {
  return readdirSync(".", { withFileTypes: true })
    .filter((entry) => entry.name.endsWith(".keelson") && !entry.isFile())
    .map(({ name }) => located({ dataDirectory: name, walDirectory: undefined }, process.cwd()))
    .filter(hasData)
    .map(({ dataDirectory }) => dataDirectory);
}

/** Throws if the key files do not open the data. As with `--check`, no key command or KMS is called. */
export async function requireMasterKey({ encryption }: ServerOptions, dataDirectory: string): Promise<void> {
  if ([encryption.key, encryption.oldKey].every((source) => source === undefined || source.kind === "file"))
    await openKeyRingWith(encryption, dataDirectory, systemDisk());
}

/** Throws if the peers of a running managed member would reject it after the restart. */
export function requireSameMember(running: ServerOptions, next: ServerOptions): void {
  if (running.managed === undefined) return;
  if (running.name !== next.name)
    throw new Error(`the running member is named ${running.name}, not ${next.name}; correct --name`);
  const [before, after] = [running.managed.secretFile, next.managed?.secretFile];
  if (before === undefined || after === undefined) return;
  const { ids } = readSecretFile(before, false);
  if (!readSecretFile(after, false).ids.some((id) => ids.includes(id)))
    throw new Error(`${after} does not contain the running member's secret, which is in ${before}`);
}
