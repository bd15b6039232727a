/** Saves the target of a migration to a file before `--reset-target` deletes its data. */
import { resolve } from "node:path";
import { messageOf } from "../../base/errors";
import type { Revision } from "../../base/ids";
import { snapshotPieces } from "../../migration/source";
import type { Store } from "../../migration/store";
import type { Display } from "../../migration/target";
import { checkSnapshot, half } from "../../storage/snapshot-file";
import { PartialFile } from "../snapshot/partial-file";

/** Writes a verified snapshot that only its owner can read to the current directory. Returns its path. */
export async function saveTarget(store: Store, revision: Revision, display: Display): Promise<string> {
  const path = resolve(`keelson-target-${new Date().toISOString().replaceAll(/[-:]/g, "")}.db`);
  try {
    using file = new PartialFile(path);
    const saved = await display.during(
      "saving the target, which rejects writes from now on",
      async (progress) => {
        for await (const piece of snapshotPieces(store, half(progress, 0))) file.append(piece);
        return checkSnapshot(file.path, half(progress, 1));
      },
    );
    if (saved.revision !== revision)
      throw new Error(`the snapshot has revision ${saved.revision} instead of ${revision}`);
    file.commit();
  } catch (error) {
    throw new Error(`cannot save the target to ${path}: ${messageOf(error)}`, { cause: error });
  }
  display.say(`saved and verified ${path} (not encrypted); keelson restore --file restores it`);
  return path;
}
