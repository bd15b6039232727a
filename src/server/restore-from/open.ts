/** Loads the code of `--restore-from` and its relatives only if one of the flags is set. */
import type { Logger } from "../../base/log";
import type { ServerOptions } from "../../config/server-options";
import { systemClock } from "../../base/system";
import { removeUnfinished } from "../../bootstrap/first-state";
import type { NodeIo } from "../../bootstrap/managed/io";
import type { KeyRing } from "../../storage/encryption/key-ring";

export type RestoreIo = Pick<NodeIo, "restore" | "checkEmptyStart">;

/** The data directory must be locked. With `--restore-from-file`, each access to `restore` can give another value. */
export async function openRestoreIo(
  options: ServerOptions & { readonly keyRing: KeyRing },
  log: Logger,
  progressed: () => void,
): Promise<RestoreIo> {
  const { restoreFrom, restoreFromFile, preventEmptyStart } = options;
  if ((restoreFrom ?? restoreFromFile ?? preventEmptyStart[0]) === undefined) return {};
  const [{ Restorer }, { RestoreFile }, { emptyStartCheck }] = await Promise.all([
    import("./restorer"),
    import("./restore-file"),
    import("./empty-start"),
  ]);
  if ((restoreFrom ?? restoreFromFile) !== undefined) removeUnfinished(options);
  const parts = { clock: systemClock, log, progressed };
  const fixed = restoreFrom && new Restorer(restoreFrom, options, parts);
  const file =
    restoreFromFile === undefined
      ? undefined
      : new RestoreFile(restoreFromFile, systemClock, (source) => new Restorer(source, options, parts));
  return {
    get restore() {
      return fixed ?? file?.hook;
    },
    checkEmptyStart: emptyStartCheck(options, systemClock),
  };
}
