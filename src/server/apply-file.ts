/** The flag `--apply-file`: reads the file before the member starts, and applies it before clients are served. */
import type { Logger } from "../base/log";
import { BadUsage } from "../config/bad-usage";
import type { ServerOptions } from "../config/server-options";
import type { Member } from "../member/member";
import type { Setup } from "../service/setup/setup";
import { openApplyFile } from "../service/setup/setup-file";
import type { SetupService } from "../service/setup/setup-service";
import { StartupApply } from "../service/setup/startup";
import { BootstrapError } from "../bootstrap/choose-bootstrap";
import type { StartFiles } from "./start-files/start-files";

export class ApplyFile {
  /** The member that may serve clients. In managed mode, a process runs one member after another. */
  #released: Member | undefined;

  private constructor(
    private readonly path: string,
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
      return setup && new ApplyFile(options.applyFile!, setup, files, passwordFiles);
    } catch (error) {
      throw error instanceof BadUsage ? new BootstrapError(error.message) : error;
    }
  }

  /** What the next start would read. */
  get onDisk(): Setup {
    return this.files.setupFile?.setup ?? this.setup;
  }

  /** Resolves when the member may serve clients. Calls `waiting` repeatedly until then. */
  async apply(member: Member, service: SetupService, log: Logger, waiting: () => void): Promise<void> {
    const { path, setup } = this;
    await new StartupApply({
      member,
      service,
      log,
      path,
      setup,
      onDisk: () => this.files.setupFile,
    }).allowsClients(waiting);
    this.#released = member;
  }

  isPendingFor(member: Member): boolean {
    return this.#released !== member;
  }
}
