/** Follows the files that the settings name, and judges whether the next start could use them. */
import { readFile, stat } from "node:fs/promises";
import { type Condition, warning } from "../../base/domain/condition";
import { mountSourceOf } from "../../base/files/file-mount";
import { areUnchanged } from "../../base/files/outside-files";
import { systemClock } from "../../base/system";
import { OnDemandThread } from "../../base/worker-thread";
import type { ServerOptions } from "../../config/server-options";
import { restartFilesName } from "../../member/integrity/restart-files";
import type { Member } from "../../member/member";
import type { Setup } from "../../service/setup/setup";
import { masterKeyMethod } from "../../service/status/stop-check";
import { MasterKeyProbe, requireMasterKey } from "./master-key-probe";
import { type FileKind, filesOf, type Findings, isPipe, type ReadJob } from "./named-files";
import { judgeRestart, restartFailure } from "./restart-rules";

/** Longer than the time between two checks, so that a lasting problem does not start a Worker for each. */
const workerIdleMs = 3_000;
const evidenceMsMax = 30_000;
/** The copies are compared with their originals once a minute. */
const copiesReportMsMax = 300_000;
const disabledToken = warning(
  restartFilesName,
  "The admin token is disabled, because its file is commented out, moved or unusable.",
  "Write a token to the file of --admin-token-file, or remove that flag.",
);

export class StartFiles {
  /** Set while the member rejects its admin token because of the state of its file. */
  isTokenDisabled = false;
  readonly #thread = new OnDemandThread<ReadJob>(
    () => new Worker(new URL("./start-files-worker.ts", import.meta.url), { smol: true }),
    workerIdleMs,
  );
  readonly #pipes: readonly string[];
  readonly #mounts: ReadJob["mounts"];
  #found: Findings | undefined;
  #checkedAtMs = -Infinity;
  #runningSecretIds: readonly string[] | undefined;
  #wasPeerCertificateTrusted: boolean | undefined;
  #probe: MasterKeyProbe | undefined;
  /** Replaced only when the configuration file names other sources. */
  #keySources: ServerOptions["encryption"];

  constructor(
    private readonly options: ServerOptions,
    private readonly only?: FileKind,
    private readonly onRead?: (found: Findings) => void,
  ) {
    this.#keySources = options.encryption;
    const paths = only ? filesOf(options)[only] : Object.values(filesOf(options)).flat();
    this.#pipes = paths.filter(isPipe);
    this.#mounts = new Map(paths.filter((path) => !isPipe(path)).map((path) => [path, mountSourceOf(path)]));
  }

  /** Undefined if the file has not been read recently. A pipe cannot be read again, so it has neither field. */
  get setupFile(): { readonly setup: Setup | undefined; readonly problem: string | undefined } | undefined {
    if (performance.now() > this.#checkedAtMs + evidenceMsMax) return undefined;
    return { setup: this.#found?.setup, problem: this.#found?.problems.get("setup") };
  }

  /** Adds the files and the master key to the member's restart check. With `only`, just reloads that file. */
  follow(member: Member): void {
    if (this.only) return member.storage.restartFiles.include(() => this.#read());
    const probe = (this.#probe = new MasterKeyProbe(systemClock, () => this.#requireMasterKey(member)));
    member.calls.answer(masterKeyMethod, () => probe.ask());
    const { restartFiles } = member.storage;
    restartFiles.include(async () => this.#withTokenState(await this.check(member)));
    const report = process.env["OUTDATED_COPIES_FILE"];
    if (report) restartFiles.include(async () => this.#withTokenState(await checkCopies(report)));
    // The status shows only the first problem, and the others have more specific remedies.
    restartFiles.include(async () => (this.isTokenDisabled ? disabledToken : undefined));
  }

  #withTokenState(problem: Condition | undefined): Condition | undefined {
    if (problem === undefined || !this.isTokenDisabled) return problem;
    const noted = <Texts extends { readonly text: string }>(one: Texts): Texts => ({
      ...one,
      text: `${one.text} The admin token is disabled.`,
    });
    return { ...noted(problem), ...(problem.forRoot && { forRoot: noted(problem.forRoot) }) };
  }

  /** Resolves with undefined if `member` could start again. */
  async check(member: Member): Promise<Condition | undefined> {
    await this.#read();
    this.#checkedAtMs = performance.now();
    this.#probe?.retry();
    const masterKeyProblem = member.storage.encryption.masterKeyProblem ?? this.#probe?.problem;
    if (masterKeyProblem === undefined) return this.#found && this.#judge(this.#found, member);
    const remedy = "Do not restart this member until the master key is available again.";
    return restartFailure("The master key that a restart requires is unavailable", masterKeyProblem, remedy);
  }

  async #requireMasterKey(member: Member): Promise<void> {
    // The configuration file may have been edited since the last periodic check.
    await this.#read();
    const sources = this.#keySources;
    const { masterKeyId } = member.storage.encryption.status();
    if (this.#found?.masterKeyIds.values().some((id) => id === masterKeyId)) return;
    await requireMasterKey(sources, this.options.dataDirectory, masterKeyId);
    if (sources !== this.#keySources) throw new Error("its source was changed during the check");
  }

  async #isUnchanged(): Promise<boolean> {
    // A problem may end without a change of the file, for example a shortage of file descriptors.
    if (this.#found?.problems.size !== 0) return false;
    const { fingerprints, isOutside } = this.#found;
    return areUnchanged([...fingerprints.keys()], [...fingerprints.values()].join(), isOutside === true);
  }

  async #read(): Promise<undefined> {
    if (this.#mounts.size === 0 || (await this.#isUnchanged())) return;
    const failing = [...(this.#found?.problems.keys() ?? [])];
    const job = { options: this.options, environment: { ...process.env }, pipes: this.#pipes, failing };
    this.#found = await this.#thread.run<Findings>({ ...job, only: this.only, mounts: this.#mounts });
    this.onRead?.(this.#found);
    this.#runningSecretIds ??= this.#found.secretIds;
    this.#wasPeerCertificateTrusted ??= this.#found.peerCertificate?.isTrusted;
    if (Bun.deepEquals(this.#found.keySources, this.#keySources)) return;
    this.#keySources = this.#found.keySources!;
    this.#probe?.forgetSuccess();
  }

  #judge(found: Findings, member: Member): Condition | undefined {
    return judgeRestart(found, {
      masterKeyId: member.storage.encryption.status().masterKeyId,
      hasPeers: member.state.cluster.members().length > 1,
      secretIds: this.#runningSecretIds ?? [],
      usesPeerCertificate: found.peerCertificate !== undefined && hasTlsConnection(member),
      wasPeerCertificateTrusted: this.#wasPeerCertificateTrusted === true,
      nowMs: systemClock.wallMs(),
    });
  }
}

function hasTlsConnection(member: Member): boolean {
  return member.state.cluster
    .members()
    .filter(({ ID }) => ID !== member.id && member.newestLevelOf(ID) !== undefined)
    .some(({ peerURLs }) => peerURLs.some((url) => url.startsWith("https:")));
}

/** The service cannot read the originals of its copies, so `command/init/service/refresh-copies.ts` reports on them. */
async function checkCopies(report: string): Promise<Condition | undefined> {
  const [outdated, stats] = await Promise.all([readFile(report, "utf8"), stat(report)]).catch(() => []);
  if (stats === undefined || Date.now() - stats.mtimeMs > copiesReportMsMax)
    return warning(
      restartFilesName,
      "The service's copies of files are no longer updated.",
      "See `systemctl status keelson-copies.service keelson-copies.timer`.",
    );
  if (!outdated) return undefined;
  const remedy = "Run `sudo keelson init systemd --install` on that machine.";
  return {
    ...restartFailure("The service uses an outdated copy of a file", outdated, remedy),
    advisory: true,
  };
}
