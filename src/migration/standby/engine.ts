/** Follows the source in one session after another, until it is stopped or the source has diverged. */
import { fromBinaryString } from "../../base/bytes";
import { messageOf } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { FlagNames } from "../../client/flag-names";
import { type ClientOptions, withoutEndpoint } from "../../client/grpc-client";
import { isPartial, seenRevision, standbySourceId } from "../../state/standby/record";
import { FellBehind, type Follower } from "../follower";
import { type BatchLimits, type ImportStore, Importer } from "../importer";
import { type MigrationPorts, sleep } from "../ports";
import { allKeys, ignoring } from "../cluster-reader";
import { AccessCopier } from "./access";
import { Backlog, TooFarBehind } from "./backlog";
import { KeyComparison } from "./compare";
import { checkWatch, openWatch } from "./continuity";
import { awaitTurn, copySnapshot, displayOf } from "./copy";
import { applyWrites, confirmRegularly, limitBacklog } from "./follow";
import { ownKeys, ownLeases, type StandbyHost, type StandbyView } from "./host";
import { SourceMonitor } from "./monitor";
import { Diverged, type Downloads, inspect, runTogether, type Session } from "./session";
import { frozenSourceText, OtherCluster, StandbySource } from "./source";
import { adviceOnDenial } from "./source-access";

export interface EngineOptions {
  readonly endpoints: readonly string[];
  /** Called for each session, so that renewed credentials take effect. */
  connection(): Omit<ClientOptions, "endpoints">;
  readonly downloads: Downloads;
  readonly ports: MigrationPorts;
  readonly limits?: BatchLimits;
}

const retryMs = { min: 100, max: 5_000 };
const flagNames: FlagNames = { cacert: "--standby-cacert", cert: "--standby-cert", key: "--standby-key" };

export class StandbyEngine {
  readonly #comparison = new KeyComparison();
  /** The last error of each endpoint, and the number of failed sessions, since the last confirmation. */
  readonly #problems = new Map<string, string>();
  #failures = 0;
  /** The source's revision when the last session started. */
  #sourceRevision: Revision = 0;
  /** Why only a snapshot can continue, if a watch has shown that. Another watch would fail in the same way. */
  #watchFailure: string | undefined;
  /** Watches must start after this revision, because the source's history has a gap before it, for example from `--bump-revision`. */
  #repeatFloor: Revision = 0;
  /** Why the last copy failed. The status repeats this while the next one is delayed. */
  #copyFailure: string | undefined;
  #session: Session | undefined;
  readonly #access: AccessCopier;

  constructor(
    private readonly host: StandbyHost,
    private readonly options: EngineOptions,
    private readonly signal: AbortSignal,
  ) {
    this.#access = new AccessCopier(host);
  }

  /** Resolves after a divergence. Rejects when `signal` is aborted, or when the host fails. */
  async run(): Promise<void> {
    const { host, options } = this;
    const { record, revision } = await host.view();
    const backlog = new Backlog(record.backlogBasis, revision);
    const ended = new AbortController();
    const signal = AbortSignal.any([this.signal, ended.signal]);
    const monitoring = new SourceMonitor({
      host,
      backlog,
      signal,
      endpoints: options.endpoints,
      clock: options.ports.clock,
      access: this.#access,
      connect: (endpoint) => this.#connect(endpoint, signal),
      currentSession: () => this.#session,
    }).run();
    const { message } = await this.#runSessions(backlog).finally(() => {
      ended.abort();
      return monitoring;
    });
    await this.#noteForeignRevision(this.#sourceRevision);
    await host.save({ divergence: message });
  }

  /** Clients may have seen this revision of a history that the standby lacks, so a promotion has to exceed it. */
  async #noteForeignRevision(revision: Revision): Promise<void> {
    const { divergedSourceRevision = 0 } = (await this.host.view()).record;
    if (revision > divergedSourceRevision) await this.host.save({ divergedSourceRevision: revision });
  }

  async #runSessions(backlog: Backlog): Promise<Diverged> {
    const { options, signal } = this;
    const { endpoints } = options;
    for (let turn = 0; ;) {
      const endpoint = endpoints[turn % endpoints.length]!;
      try {
        await this.#runSession(endpoint, backlog);
      } catch (error) {
        signal.throwIfAborted();
        if (error instanceof Diverged) return error;
        await this.#reportFailure(endpoint, error);
        turn++;
        const rounds = Math.floor(this.#failures++ / endpoints.length);
        await sleep(options.ports.clock, Math.min(retryMs.max, retryMs.min * 2 ** rounds), signal);
      }
    }
  }

  async #reportFailure(endpoint: string, error: unknown): Promise<void> {
    if (error instanceof OtherCluster) await this.#noteForeignRevision(error.revision);
    let text = withoutEndpoint(error);
    const advice = adviceOnDenial(error);
    if (advice !== undefined) {
      await this.#noteCredentials();
      text += `; ${advice}`;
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

  /** The connection is opened by its first call. */
  async #connect(endpoint: string, signal: AbortSignal): Promise<StandbySource> {
    const { host, options } = this;
    const connection = { ...options.connection(), endpoints: [endpoint], flagNames };
    if ((connection.login ?? connection.tls?.certFile) !== undefined) await this.#noteCredentials();
    return new StandbySource(connection, signal, options.ports, (await host.view()).record.source);
  }

  /** Resolves after it has imported a snapshot. A session that follows ends only with an error. */
  async #runSession(endpoint: string, backlog: Backlog): Promise<void> {
    const { host, options } = this;
    const ended = new AbortController();
    const signal = AbortSignal.any([this.signal, ended.signal]);
    using source = await this.#connect(endpoint, signal);
    using control = await this.#connect(endpoint, signal);
    const view = await host.view();
    const position = { revision: BigInt(view.revision), step: BigInt(view.step) };
    const target = new Importer(
      importStoreOf(host),
      standbySourceId,
      position,
      displayOf(host),
      options.limits,
    );
    const { downloads } = options;
    const end = (reason?: unknown): void => ended.abort(reason);
    const session: Session = (this.#session = { host, source, control, backlog, target, downloads, end });
    try {
      await inspect(session);
      // Before the first copy, only this ties the two connections to one cluster.
      source.clusterId ??= control.clusterId;
      // Only root may list users. Without this check, a rejected snapshot would count towards the pace.
      await source.call("userList", {});
      await ((await this.#needsSnapshot(session, view)) ? this.#copy(session) : this.#follow(session, view));
    } catch (error) {
      throw this.#explained(error, session);
    } finally {
      end();
      this.#session = undefined;
    }
  }

  #explained(error: unknown, { source, target }: Session): unknown {
    if (error instanceof TooFarBehind) this.#watchFailure = error.message;
    if (error instanceof FellBehind) {
      const text = "the source has compacted revisions that the standby has not received";
      const { skippedAfter = Infinity } = error;
      if (skippedAfter === target.revision) this.#watchFailure = text;
      if (skippedAfter < target.revision) this.#repeatFloor = target.revision;
      return new Error(text, { cause: error });
    }
    return source.wasFrozen && !(error instanceof Diverged) ? new Error(frozenSourceText) : error;
  }

  async #needsSnapshot(
    { source, control, backlog }: Session,
    { record, revision }: StandbyView,
  ): Promise<boolean> {
    const newest = (this.#sourceRevision = await source.revision());
    const seen = seenRevision(record, revision);
    if (newest < seen) throw new Diverged(`the source's revision has gone back from ${seen} to ${newest}`);
    if (record.source === undefined || isPartial(record, revision)) return true;
    const read = source.call("range", { key: allKeys.key, countOnly: true, revision: BigInt(revision) });
    if ((await read.catch(ignoring("compacted"))) === undefined) return true;
    if (!(await control.isKeelson())) this.#watchFailure ??= backlog.excess(revision, newest)?.message;
    return this.#watchFailure !== undefined;
  }

  async #copy(session: Session): Promise<void> {
    await awaitTurn(session, this.#copyFailure ?? this.#watchFailure);
    this.#copyFailure = undefined;
    const { revision } = session.target;
    try {
      await copySnapshot(session, this.#access);
    } catch (error) {
      this.#copyFailure = `the last attempt failed: ${messageOf(error)}`;
      throw error;
    } finally {
      if (session.target.revision > revision) this.#watchFailure = undefined;
    }
  }

  async #follow(session: Session, view: StandbyView): Promise<void> {
    const { signal } = session.source;
    using follower = await openWatch(session, view, this.#repeatFloor);
    // The standby may be unable to store anything, and then the other tasks do not end with the session.
    signal.addEventListener("abort", () => follower[Symbol.dispose]());
    await runTogether(session, [
      limitBacklog(session, follower, signal),
      this.#applyWatch(session, view, follower),
    ]);
  }

  async #applyWatch(session: Session, view: StandbyView, follower: Follower): Promise<void> {
    const { host, source } = session;
    const access = this.#access;
    const received = await checkWatch(session, view, follower);
    await access.trustSource(session);
    const following = { kind: "following", text: `following ${source.endpoint}` } as const;
    await host.report(following);
    await runTogether(session, [
      applyWrites(session, follower, received),
      confirmRegularly(session, follower, () => {
        this.#problems.clear();
        this.#failures = 0;
        const text = source.wasFrozen ? frozenSourceText : access.problem;
        return host.report(text === undefined ? following : { kind: "problem", text });
      }),
      access.followPasswords(session),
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
