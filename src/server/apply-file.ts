/** Reads `--apply-file` before the member starts, and starts reconciling it and the backup flags. */
import type { Logger } from "../base/log";
import { BadUsage } from "../config/bad-usage";
import type { ServerOptions } from "../config/server-options";
import type { Member } from "../member/member";
import { applyFileWarnings, type Setup } from "../service/setup/setup";
import { openApplyFile } from "../service/setup/setup-file";
import { type FileOnDisk, Reconciler, type ReconcilerParts } from "../service/setup/startup/reconciler";
import { sourcesOf } from "../service/setup/startup/sources";
import { BootstrapError } from "../bootstrap/choose-bootstrap";
import type { StartFiles } from "./start-files/start-files";

export class ApplyFile {
  /** The member that may serve clients. In managed mode, a process runs one member after another. */
  #released: Member | undefined;

  private constructor(
    readonly setup: Setup,
    private readonly files: StartFiles,
    /** The absolute paths of the password files that it names. */
    readonly passwordFiles: readonly string[],
  ) {}

  /** Undefined without the flag. Throws {@link BootstrapError} if the file is invalid. */
  static read(options: ServerOptions, files: StartFiles, log: Logger): ApplyFile | undefined {
    try {
      const passwordFiles: string[] = [];
      const setup = openApplyFile(options, process.env, {
        warn: (warning) => log.warn(warning),
        beforeRead: (path) => passwordFiles.push(path),
      });
      if (setup === undefined) return undefined;
      for (const text of applyFileWarnings(setup)) log.warn(text, { file: options.applyFile });
      return new ApplyFile(setup, files, passwordFiles);
    } catch (error) {
      throw error instanceof BadUsage ? new BootstrapError(error.message) : error;
    }
  }

  /** What the next start would read. */
  get onDisk(): Setup {
    return this.files.setupFile?.setup ?? this.setup;
  }

  get fileOnDisk(): FileOnDisk | undefined {
    const found = this.files.setupFile;
    return found && { isEdited: !Bun.deepEquals(this.onDisk, this.setup), problem: found.problem };
  }

  /** Call this once the member has finished waiting for the file. Until then, readiness checks report the wait. */
  release(member: Member): void {
    this.#released = member;
  }

  isPendingFor(member: Member): boolean {
    return this.#released !== member;
  }
}

interface SetupParts extends Omit<ReconcilerParts, "onDisk"> {
  readonly options: ServerOptions;
  readonly ports: { readonly applyFile: ApplyFile | undefined };
}

export function startReconcilers({ options, ports: { applyFile }, ...parts }: SetupParts): Reconciler[] {
  const onDisk = () => applyFile?.fileOnDisk;
  return sourcesOf(applyFile?.setup, options).map((source) => new Reconciler({ ...parts, onDisk }, source));
}
