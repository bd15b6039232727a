/** Opens the key ring before a server touches its data, and waits for the master key if its source is unavailable. */
import { EncryptionKeyError } from "../base/crypto/data-keys";
import type { CaSecrets } from "../base/crypto/secret-ca";
import { messageOf } from "../base/errors";
import { type Logger, OncePerMinute } from "../base/log";
import type { ServerOptions } from "../config/server-options";
import { systemClock } from "../base/system";
import type { Disk } from "../base/ports";
import { refuseSecretAsKey } from "../bootstrap/managed/secure-mode";
import { hasOwnData } from "../bootstrap/previous-data";
import { systemDisk } from "../storage/disk";
import { KeyRing, type MasterKeys } from "../storage/encryption/key-ring";
import { DecryptRefusedError, MasterKeyUnavailableError } from "../storage/encryption/master-key";
import { openKeyRingWith, openMasterKeys } from "../storage/encryption/open-ring";

const retryFirstMs = 250;
const retryLongestMs = 5_000;
/** Plugins report a wrong key and many temporary failures with the same status. These retries take about 4 s. */
const refusalsMax = 4;

export const waitingForKey = "waiting for the master key";

/** Whether {@link openKeyRing} depends on another program, and so may take any time. */
export function mayWaitForKey({ encryption: { key, oldKey } }: ServerOptions): boolean {
  return [key, oldKey].some((source) => source !== undefined && source.kind !== "file");
}

/** For `--check`: why the key files do not open the data directory. A command is not run, and a KMS is not called. */
export async function refusalOfMasterKey(options: ServerOptions): Promise<string | undefined> {
  if (mayWaitForKey(options)) return undefined;
  try {
    await openKeyRingWith(options.encryption, options.dataDirectory, systemDisk());
  } catch (error) {
    // Other errors may only mean that this user cannot read the directory.
    if (error instanceof EncryptionKeyError) return error.message;
  }
  return undefined;
}

/**
 * The data directory must be locked. If it has no data yet, it gets its data key now, so that a restore or a takeover
 * writes nothing unencrypted. `failed` is called with the cause before each retry.
 * @throws {EncryptionKeyError} before anything is written.
 */
export async function openKeyRing(
  options: ServerOptions,
  disk: Disk,
  log: Logger,
  secrets?: CaSecrets,
  failed?: (cause: string) => void,
): Promise<KeyRing> {
  const masterKeys = await openMasterKeys(options.encryption);
  const ownKey = options.encryption.key?.kind === "kms" ? undefined : masterKeys.masterKey;
  const warnings = new OncePerMinute();
  let refusals = 0;
  for (let delayMs = retryFirstMs; ; delayMs = Math.min(2 * delayMs, retryLongestMs)) {
    try {
      // An unavailable source is reported when the ring is opened.
      if (secrets !== undefined && ownKey !== undefined)
        refuseSecretAsKey(secrets, await ownKey.currentId().catch(() => undefined), ownKey.source);
      return await openOnce(options, masterKeys, disk, log);
    } catch (error) {
      const mayPass = error instanceof DecryptRefusedError && ++refusals <= refusalsMax;
      if (!mayPass && !(error instanceof MasterKeyUnavailableError)) throw error;
      const message = messageOf(error);
      // Ignore words with digits when suppressing repeated warnings, because a request id or a time differs each time.
      warnings.run(message.replaceAll(/[\w-]*\d[\w-]*/g, ""), () =>
        log.warn(waitingForKey, { error: message }),
      );
      failed?.(message);
    }
    await Bun.sleep(delayMs);
  }
}

async function openOnce(
  options: ServerOptions,
  masterKeys: MasterKeys,
  disk: Disk,
  log: Logger,
): Promise<KeyRing> {
  const ring = await KeyRing.open({ directory: options.dataDirectory, disk, ...masterKeys });
  if (!hasOwnData(options, disk)) await ring.begin(systemClock.wallMs());
  try {
    if (await ring.rewrap())
      log.info(
        "rewrapped the data keys; keelson status shows when the previous master key can be discarded",
        {
          masterKey: ring.masterKeyId,
        },
      );
  } catch (error) {
    // The member starts despite a full disk, or an unavailable master key if the ring can already encrypt. The rewrap
    // is retried while the member runs.
    const mayStart =
      error instanceof MasterKeyUnavailableError ? ring.canEncrypt : !(error instanceof EncryptionKeyError);
    if (!mayStart) throw error;
    log.warn("could not wrap the key ring with the current master key", { error: messageOf(error) });
  }
  return ring;
}
