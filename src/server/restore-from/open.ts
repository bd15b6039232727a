/** Loads the code of `--restore-from` and its relatives only if a setting needs it. */
import type { Logger } from "../../base/log";
import type { ServerOptions } from "../../config/server-options";
import { systemClock } from "../../base/system";
import { removeUnfinished } from "../../bootstrap/first-state";
import type { NodeIo } from "../../bootstrap/managed/io";
import { foundingProblem } from "../../service/backups/encryption-choice";
import type { Setup } from "../../service/setup/setup";
import type { KeyRing } from "../../storage/encryption/key-ring";

export type RestoreIo = Pick<NodeIo, "restore" | "checkEmptyStart">;

/** The destinations whose backups keep this member from founding an empty cluster. */
export function guardedDestinations(options: ServerOptions, setup: Setup | undefined): readonly string[] {
  // A standby gets its data from its source.
  return (
    options.preventEmptyStart ?? (options.standby === undefined ? declaredDestinations(options, setup) : [])
  );
}

function declaredDestinations(
  { backupSchedule }: ServerOptions,
  setup: Setup | undefined,
): readonly string[] {
  return backupSchedule === "off" ? [] : (backupSchedule?.to ?? setup?.backup?.to ?? []);
}

/** The data directory must be locked. With `--restore-from-file`, each access to `restore` can give another value. */
export async function openRestoreIo(
  options: ServerOptions & { readonly keyRing: KeyRing },
  setup: Setup | undefined,
  log: Logger,
  progressed: () => void,
): Promise<RestoreIo> {
  const { restoreFrom, restoreFromFile } = options;
  const guarded = guardedDestinations(options, setup);
  const message = foundingProblem(options, setup?.backup);
  if ((restoreFrom ?? restoreFromFile ?? guarded[0] ?? message) === undefined) return {};
  const [{ Restorer }, { RestoreFile }, { emptyStartCheck }] = await Promise.all([
    import("./restorer"),
    import("./restore-file"),
    import("./empty-start"),
  ]);
  if ((restoreFrom ?? restoreFromFile) !== undefined) removeUnfinished(options);
  const parts = { clock: systemClock, log, progressed };
  const settings = { ...options, declared: declaredDestinations(options, setup) };
  const fixed = restoreFrom && new Restorer(restoreFrom, settings, parts);
  const file =
    restoreFromFile === undefined
      ? undefined
      : new RestoreFile(restoreFromFile, systemClock, (source) => new Restorer(source, settings, parts));
  const findBackups = emptyStartCheck(guarded, options, systemClock);
  return {
    get restore() {
      return fixed ?? file?.hook;
    },
    checkEmptyStart: async () =>
      (await findBackups()) ?? (message === undefined ? undefined : { reason: "configuration", message }),
  };
}
