/** Stores backups in a folder. The folder may be a mount that hangs, so a helper process accesses it, with timeouts. */
import { formatDurationMs } from "../base/text/duration";
import { systemClock } from "../base/system";
import { pause, resuming } from "./ask-again";
import { BackupError } from "./backup-error";
import { startFolderHelper } from "./folder-helper";
import { chunkBytes, type FolderHelper, type FolderPorts } from "./folder-port";
import type { Chunks, Store } from "./store";

/** The timeout of one file operation. */
const folderTimeoutMs = 20_000;
const readRetriesMax = 2;
const readRetryMs = 200;

const systemPorts: FolderPorts = { clock: systemClock, startHelper: startFolderHelper };

/** One helper process and its use. */
interface Session {
  readonly helper: FolderHelper;
  /** The number of reads, writes and other calls in progress. */
  users: number;
  hung: boolean;
}

export class FolderStore implements Store {
  /** A network file system caches names and sizes. */
  readonly staleMs = 1_000;
  readonly clock: FolderPorts["clock"];
  #session: Session | undefined;

  constructor(
    readonly destination: string,
    private readonly ports = systemPorts,
  ) {
    this.clock = ports.clock;
  }

  async locate(create: boolean): Promise<string | undefined> {
    using use = this.#use();
    return await use.run((helper) => helper.locate(create));
  }

  async inode(): Promise<string | undefined> {
    using use = this.#use();
    return await use.run(async (helper) => helper.inode?.());
  }

  async list(folder: string): Promise<string[]> {
    using use = this.#use();
    return await use.run((helper) => helper.list(folder));
  }

  async size(path: string): Promise<number | undefined> {
    using use = this.#use();
    return await use.run(async (helper) => helper.size?.(path));
  }

  read(path: string, offset = 0): AsyncIterable<Uint8Array> {
    return resuming(
      (from) => this.#read(path, from),
      offset,
      async (_error, failures) => {
        if (failures > readRetriesMax) return false;
        await pause(this, readRetryMs);
        return true;
      },
    );
  }

  async *#read(path: string, offset: number): AsyncIterable<Uint8Array> {
    using use = this.#use();
    const file = await use.run((helper) => helper.open(path, offset));
    try {
      for (;;) {
        const chunk = await use.run((helper) => helper.read(file));
        if (chunk.length === 0) return;
        yield chunk;
      }
    } finally {
      await Promise.allSettled([use.run((helper) => helper.close(file))]);
    }
  }

  async write(path: string, chunks: Chunks): Promise<void> {
    using use = this.#use();
    const file = await use.run((helper) => helper.create(path));
    try {
      for await (const chunk of chunks) {
        // Copied, because a view would be sent with its whole buffer.
        for (let at = 0; at < chunk.length; at += chunkBytes)
          await use.run((helper) => helper.append(file, new Uint8Array(chunk.subarray(at, at + chunkBytes))));
      }
      await use.run((helper) => helper.commit(file));
    } catch (error) {
      // The first error says more than one from the cleanup.
      await Promise.allSettled([use.run((helper) => helper.close(file))]);
      throw error;
    }
  }

  async remove(path: string): Promise<void> {
    using use = this.#use();
    await use.run((helper) => helper.remove(path));
  }

  async close(): Promise<void> {
    const session = this.#session;
    if (session === undefined || session.users > 0 || session.hung) return;
    this.#session = undefined;
    session.helper.kill();
    await this.#within(session, () => session.helper.exited);
  }

  #use(): Disposable & { run<Value>(operation: (helper: FolderHelper) => Promise<Value>): Promise<Value> } {
    this.#session?.helper.checkIdle?.();
    const session = (this.#session ??= this.#start());
    session.users++;
    return {
      run: (operation) => this.#within(session, operation),
      [Symbol.dispose]: () => void session.users--,
    };
  }

  /** A hung helper is replaced only after it has exited, so that hung processes do not pile up. */
  #start(): Session {
    const forget = (): void => {
      if (this.#session === session) this.#session = undefined;
    };
    const helper = this.ports.startHelper(this.destination, () => {
      if (session.users > 0 || session.hung) return;
      forget();
      helper.kill();
    });
    const session: Session = { helper, users: 0, hung: false };
    void helper.exited.then(forget);
    return session;
  }

  async #within<Value>(
    session: Session,
    operation: (helper: FolderHelper) => Promise<Value>,
  ): Promise<Value> {
    if (session.hung) throw this.#hung();
    const timeout = Promise.withResolvers<never>();
    const cancel = this.ports.clock.after(folderTimeoutMs, () => {
      session.hung = true;
      session.helper.kill();
      timeout.reject(this.#hung());
    });
    try {
      return await Promise.race([operation(session.helper), timeout.promise]);
    } catch (error) {
      throw session.hung ? this.#hung() : error;
    } finally {
      cancel();
    }
  }

  #hung(): BackupError {
    return new BackupError(
      "unavailable",
      `${this.destination}: timed out after ${formatDurationMs(folderTimeoutMs)}; check whether its file system is frozen or its server is unreachable`,
    );
  }
}
