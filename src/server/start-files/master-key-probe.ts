/** Asks the KMS or the key command for the master key as the next start would, without any cached key. */
import type { MasterKeySources } from "../../base/crypto/master-key-source";
import { messageOf } from "../../base/errors";
import type { Clock } from "../../base/ports";
import { systemDisk } from "../../storage/disk";
import { openMasterKeys } from "../../storage/encryption/open-ring";
import { readRingFile } from "../../storage/encryption/ring-file";

/** The stop check must fit into the default timeout of a command, 5 s. */
const deadlineMs = 3_000;
/** A source that is slower than the deadline could never pass, so its late success counts for this long. */
const lateSuccessMs = 30_000;
const retryMs = 10_000;

export class MasterKeyProbe {
  /** Why the last attempt has failed or is late. */
  problem: string | undefined;
  #running: Promise<void> | undefined;
  #endedAtMs = -Infinity;
  #wasLate = false;

  constructor(
    private readonly clock: Pick<Clock, "after" | "monotonicMs">,
    private readonly attempt: () => Promise<void>,
  ) {}

  /** Updates `problem`, and resolves by the deadline. */
  async ask(): Promise<void> {
    const { clock } = this;
    const isRecent = clock.monotonicMs() < this.#endedAtMs + lateSuccessMs;
    if (this.#wasLate && this.problem === undefined && isRecent) return;
    const late = Promise.withResolvers<void>();
    const cancel = clock.after(deadlineMs, () => {
      this.problem ??= `no response within ${deadlineMs / 1_000} s`;
      late.resolve();
    });
    await Promise.race([(this.#running ??= this.#run()), late.promise]);
    cancel();
  }

  /** Call this regularly, so that a problem ends without another question. A working source is not polled. */
  retry(): void {
    if (this.problem !== undefined && this.clock.monotonicMs() >= this.#endedAtMs + retryMs)
      this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    const startedAtMs = this.clock.monotonicMs();
    this.problem = await this.attempt().then(() => undefined, messageOf);
    this.#endedAtMs = this.clock.monotonicMs();
    this.#wasLate = this.#endedAtMs - startedAtMs >= deadlineMs;
    this.#running = undefined;
  }
}

/** Rejects unless a KMS or command provides key `keyId`, or any key if the directory needs none yet. */
export async function requireMasterKey(
  { key, oldKey }: MasterKeySources,
  dataDirectory: string,
  keyId: string | undefined,
): Promise<void> {
  const problems: string[] = [];
  for (const source of keyId === undefined ? [key] : [key, oldKey]) {
    if (source === undefined || source.kind === "file") continue;
    const masterKey = (await openMasterKeys({ key: source })).masterKey!;
    try {
      if (keyId === undefined) return void (await masterKey.currentId());
      if (await masterKey.unwrap(readRingFile(dataDirectory, systemDisk()).wrapped)) return;
      problems.push(`${masterKey.source} does not provide key ${keyId}`);
    } catch (error) {
      problems.push(messageOf(error));
    }
  }
  if (problems.length > 0) throw new Error(problems.join("; "));
}
