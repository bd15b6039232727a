/** Follows the source in one session after another, until it is stopped or the source has diverged. */
import { fromBinaryString } from "../../base/bytes";
import { messageOf } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { ClientOptions } from "../../client/grpc-client";
import { isPartial, seenRevision, standbySourceId } from "../../state/standby/record";
import { FellBehind } from "../follower";
import { type BatchLimits, type ImportStore, Importer } from "../importer";
import { type MigrationPorts, sleep } from "../ports";
import { allKeys, ignoring } from "../store";
import { AccessCopier } from "./access";
import { KeyComparison } from "./compare";
import { openCheckedWatch } from "./continuity";
import { awaitTurn, copySnapshot, displayOf } from "./copy";
import { applyWrites, confirmRegularly } from "./follow";
import { ownKeys, ownLeases, type StandbyHost, type StandbyView } from "./host";
import { Diverged, type Downloads, runTogether, type Session } from "./session";
import { snapshotWaitMs } from "./snapshot-pace";
import { frozenSourceText, StandbySource } from "./source";
import { isAccessDenied } from "./source-access";

export interface EngineOptions {
  readonly endpoints: readonly string[];
  /** Called for each session, so that renewed credentials take effect. */
  connection(): Omit<ClientOptions, "endpoints">;
  readonly downloads: Downloads;
  readonly ports: MigrationPorts;
  readonly limits?: BatchLimits;
}

const retryMs = { min: 100, max: 5_000 };
/**
 * For every 1,000 revisions that etcd sends to a watch that is behind, it reads the whole backlog and blocks writes
 * meanwhile. Above this backlog, a snapshot disturbs it less.
 */
const backlogRevisionsMax = 20_000;

export class StandbyEngine {
  readonly #comparison = new KeyComparison();
  /** The last error of each endpoint, and the number of failed sessions, since the last confirmation. */
  readonly #problems = new Map<string, string>();
  #failures = 0;
  /** The source's revision when the last session started. */
  #sourceRevision: Revision = 0;
  /** The revision after which a watch has skipped revisions, so that another watch would too. */
  #skippedAfter: Revision | undefined;
  /** The revision that the last snapshot has led to, until the standby has caught up from there. */
  #copiedTo: Revision | undefined;
  /** Why the last copy failed. The status repeats this while the next one is delayed. */
  #copyFailure: string | undefined;

  constructor(
    private readonly host: StandbyHost,
    private readonly options: EngineOptions,
    private readonly signal: AbortSignal,
  ) {}

  /** Resolves after a divergence. Rejects when `signal` is aborted, or when the host fails. */
  async run(): Promise<void> {
    const { host, options, signal } = this;
    const { endpoints } = options;
    for (let turn = 0; ;) {
      const endpoint = endpoints[turn % endpoints.length]!;
      try {
        await this.#runSession(endpoint);
      } catch (error) {
        signal.throwIfAborted();
        if (error instanceof Diverged)
          return host.save({ divergence: error.message, divergedSourceRevision: this.#sourceRevision });
        await this.#reportFailure(endpoint, error);
        turn++;
        const rounds = Math.floor(this.#failures++ / endpoints.length);
        await sleep(options.ports.clock, Math.min(retryMs.max, retryMs.min * 2 ** rounds), signal);
      }
    }
  }

  async #reportFailure(endpoint: string, error: unknown): Promise<void> {
    // The client's messages name the flags of commands.
    let text = messageOf(error)
      .replace(`${endpoint}: `, "")
      .replaceAll(/--(?=(?:cacert|cert|key)\b)/g, "--standby-");
    if (isAccessDenied(error)) {
      await this.#noteCredentials();
      text += "; set --standby-user or --standby-cert to a user with the source's root role";
    }
    this.#problems.set(endpoint, text);
    const byText = Map.groupBy(this.#problems.keys(), (one) => this.#problems.get(one));
    const texts = Array.from(byText, ([problem, endpoints]) => `${endpoints.join(", ")}: ${problem}`);
    await this.host.report({ kind: "problem", text: texts.join("; ") });
  }

  async #noteCredentials(): Promise<void> {
    if ((await this.host.view()).record.needsCredentials !== true)
      await this.host.save({ needsCredentials: true });
  }

  /** Resolves after it has imported a snapshot. A session that follows ends only with an error. */
  async #runSession(endpoint: string): Promise<void> {
    const { host, options } = this;
    const connection = { ...options.connection(), endpoints: [endpoint] };
    if ((connection.login ?? connection.tls?.certFile) !== undefined) await this.#noteCredentials();
    const view = await host.view();
    const ended = new AbortController();
    const signal = AbortSignal.any([this.signal, ended.signal]);
    using source = new StandbySource(connection, signal, options.ports, view.record.source);
    const position = { revision: BigInt(view.revision), step: BigInt(view.step) };
    const target = new Importer(
      importStoreOf(host),
      standbySourceId,
      position,
      displayOf(host),
      options.limits,
    );
    const session: Session = {
      host,
      source,
      target,
      downloads: options.downloads,
      end: (reason) => ended.abort(reason),
    };
    const access = new AccessCopier(session);
    try {
      await source.inspect();
      // Only root may list users. Without this check, a rejected snapshot would count towards the pace.
      await source.call("userList", {});
      const work = (await this.#needsSnapshot(source, view))
        ? this.#copy(session, access)
        : this.#follow(session, view, access);
      await runTogether(session, [work, access.followUsers()]);
    } catch (error) {
      if (error instanceof FellBehind) {
        if (error.skippedAfter === target.revision) this.#skippedAfter = target.revision;
        throw new Error("the source has compacted revisions that the standby has not received", {
          cause: error,
        });
      }
      throw source.wasFrozen && !(error instanceof Diverged) ? new Error(frozenSourceText) : error;
    }
  }

  async #needsSnapshot(source: StandbySource, { record, revision, nowMs }: StandbyView): Promise<boolean> {
    const newest = (this.#sourceRevision = await source.revision());
    const seen = seenRevision(record, revision);
    if (newest < seen) throw new Diverged(`the source's revision has gone back from ${seen} to ${newest}`);
    if (record.source === undefined || isPartial(record, revision) || this.#skippedAfter === revision)
      return true;
    const read = source.call("range", { key: allKeys.key, countOnly: true, revision: BigInt(revision) });
    if ((await read.catch(ignoring("compacted"))) === undefined) return true;
    // The backlog that built up during a copy would build up during the next one too.
    const isFarBehind = newest - revision > backlogRevisionsMax && this.#copiedTo !== revision;
    return isFarBehind && snapshotWaitMs(record.keySnapshotsAtMs, nowMs) === 0;
  }

  async #copy(session: Session, access: AccessCopier): Promise<void> {
    await awaitTurn(session, this.#copyFailure);
    this.#copyFailure = undefined;
    await copySnapshot(session, access).catch((error: unknown) => {
      this.#copyFailure = messageOf(error);
      throw error;
    });
    this.#copiedTo = session.target.revision;
  }

  async #follow(session: Session, view: StandbyView, access: AccessCopier): Promise<void> {
    const { host, source } = session;
    const watch = await openCheckedWatch(session, view);
    await access.trustSource();
    const following = { kind: "following", text: `following ${source.options.endpoints.join()}` } as const;
    await host.report(following);
    await runTogether(session, [
      applyWrites(session, watch),
      confirmRegularly(session, watch.follower, () => {
        this.#problems.clear();
        this.#failures = 0;
        this.#copiedTo = undefined;
        const text = source.wasFrozen ? frozenSourceText : access.problem;
        return host.report(text === undefined ? following : { kind: "problem", text });
      }),
      access.followPasswords(),
      this.#comparison.runDaily(session),
    ]);
  }
}

function importStoreOf(host: StandbyHost): ImportStore {
  return {
    step: (request) => host.step(request).then(() => ({ keepsGenerations: true })),
    leaseIds: async () => new Set((await ownLeases(host)).keys()),
    async *keys(revision) {
      for await (const { key } of ownKeys(host, revision)) yield { key: fromBinaryString(key) };
    },
  };
}
