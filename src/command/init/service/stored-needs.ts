/** Reads from the member's database which backup destinations and files the service will need. */
import { existsSync } from "node:fs";
import type { MasterKeySource } from "../../../base/crypto/master-key-source";
import { messageOf } from "../../../base/errors";
import { socketPathOf } from "../../../base/net/socket-url";
import { RowSum } from "../../../base/row-sum";
import { hasDatabase } from "../../../bootstrap/previous-data";
import type { ServerOptions } from "../../../config/server-options";
import { issuersKind } from "../../../state/auth/auth-table";
import { backupScheduleKind, scheduleName } from "../../../state/backup-records";
import { NamedRecords } from "../../../state/database/named-records";
import { Journal } from "../../../state/database/position";
import { withKeys } from "../../../state/database/sealer";
import { SettingsTable } from "../../../state/database/settings-table";
import { storedKinds } from "../../../state/stored-kinds";
import { systemDisk } from "../../../storage/disk";
import { commandMasterKey } from "../../../storage/encryption/command-key";
import { KeyRing } from "../../../storage/encryption/key-ring";
import type { MasterKey } from "../../../storage/encryption/master-key";
import { openMasterKeys } from "../../../storage/encryption/open-ring";
import { databasesIn } from "../../inspect/stored-state";
import { connect } from "../../../storage/connection";
import type { Variables } from "./environment-file";
import { filesOfIssuers, type Warn } from "./settings";
import { asService, extraAccessSetting, requireAccess, serviceVariables } from "./system";

async function masterKeyOf(
  source: MasterKeySource | undefined,
  variables: Variables,
): Promise<MasterKey | undefined> {
  if (source?.kind === "command") {
    const launcher = { prefix: asService(), env: { ...serviceVariables, ...variables } };
    return commandMasterKey(source.value, `${source.flag} (as the user keelson)`, undefined, launcher);
  }
  if (source?.kind === "kms" && !source.value.includes("@"))
    requireAccess("KMS plugin", "write to", socketPathOf(source.value)!);
  return (await openMasterKeys({ key: source })).masterKey;
}

/** The locations outside the data directory that the replicated state refers to. */
export interface StoredNeeds {
  readonly destinations: readonly string[];
  readonly issuerFiles: readonly string[];
}

/**
 * Reads the database directly, so neither a running member nor authentication is required. Returns undefined if it cannot
 * be read. Throws if the service could not obtain a master key that decrypts the data.
 */
export async function storedNeedsOf(
  { encryption }: ServerOptions,
  directory: string,
  variables: Variables,
  warn: Warn,
): Promise<StoredNeeds | undefined> {
  const disk = systemDisk();
  let masterKey, oldMasterKey;
  try {
    masterKey = await masterKeyOf(encryption.key, variables);
    oldMasterKey = await masterKeyOf(encryption.oldKey, variables);
    await masterKey?.currentId();
  } catch (error) {
    const setting = extraAccessSetting();
    if (setting === undefined) throw error;
    return void warn(
      `the master key and the backups were not checked, because the key may need ${setting}= from a drop-in: ${messageOf(error)}`,
    );
  }
  if (!hasDatabase(directory, disk)) return { destinations: [], issuerFiles: [] };
  const { keys } = await KeyRing.open({ directory, disk, masterKey, oldMasterKey });
  try {
    const path = databasesIn(directory).at(-1)!;
    // Otherwise SQLite would create a WAL beside the database of a stopped member.
    using database = connect(path, existsSync(`${path}-wal`) ? "read" : "immutable");
    database.run("PRAGMA busy_timeout = 5000");
    const settings = new SettingsTable(new Journal(withKeys(database, keys)), storedKinds);
    settings.load(new RowSum());
    const records = new NamedRecords(settings, storedKinds);
    records.load();
    return {
      destinations: records.get(backupScheduleKind, scheduleName)?.value.schedule?.to ?? [],
      issuerFiles: filesOfIssuers(settings.value(issuersKind).get()?.list ?? []),
    };
  } catch (error) {
    return void warn(
      `cannot read the backup schedule in ${directory}, so its destinations were not checked: ${messageOf(error)}`,
    );
  }
}
