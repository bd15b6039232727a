/**
 * Polls the source's status and users over connections of its own. It runs beside the sessions, so that nothing that
 * stalls the keys can delay the withdrawal of access, or the report on the source.
 */
import { hex16 } from "../../base/ids";
import type { Clock } from "../../base/ports";
import type { Member } from "../../proto/gen/etcd/rpc_pb";
import { sleep } from "../ports";
import { isTransient } from "../cluster-reader";
import type { AccessCopier } from "./access";
import type { Backlog } from "./backlog";
import { EndpointCheck } from "./endpoints";
import type { StandbyHost } from "./host";
import { noteStatus, type Session } from "./session";
import { type StandbySource, unlessTransient } from "./source";
import { adviceOnDenial } from "./source-access";
import type { SourceStatus } from "./source-status";

const pollMs = 5_000;

interface MonitorParts {
  readonly host: StandbyHost;
  readonly endpoints: readonly string[];
  readonly access: AccessCopier;
  readonly backlog: Backlog;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  connect(endpoint: string): Promise<StandbySource>;
  currentSession(): Session | undefined;
}

export class SourceMonitor {
  readonly #connections = new Map<string, StandbySource>();
  readonly #endpointCheck: EndpointCheck;
  #lastEndpoint: string | undefined;

  constructor(private readonly parts: MonitorParts) {
    this.#endpointCheck = new EndpointCheck(parts);
  }

  /** Resolves when `signal` is aborted. */
  async run(): Promise<void> {
    const { clock, signal } = this.parts;
    while (!signal.aborted) {
      // The host fails only if the engine is being stopped.
      await this.#pollAny().catch(() => {});
      await sleep(clock, pollMs, signal).catch(() => {});
    }
    for (const source of this.#connections.values()) source[Symbol.dispose]();
  }

  /** Failures are not reported here. They end the session, and the next one names their cause. */
  async #pollAny(): Promise<void> {
    const session = this.parts.currentSession();
    let isRejected = false;
    const first = session?.source.endpoint ?? this.#lastEndpoint;
    for (const endpoint of this.parts.endpoints.toSorted(
      (a, b) => Number(b === first) - Number(a === first),
    )) {
      const concerned = session?.source.endpoint === endpoint ? session : undefined;
      try {
        await this.#poll(await this.#connectionTo(endpoint), concerned);
        this.#lastEndpoint = endpoint;
        return;
      } catch (error) {
        this.#disconnect(endpoint);
        isRejected ||= adviceOnDenial(error) !== undefined;
        // Another download would have to wait.
        const isWorthWaiting = concerned?.source.isCopying === true && isTransient(error);
        if (!isWorthWaiting) concerned?.end(error);
      }
    }
    if (isRejected) await this.#noteRejection();
  }

  async #noteRejection(): Promise<void> {
    const { host, access } = this.parts;
    await access.suspendPasswords();
    await host.save({ rejectedAtMs: (await host.view()).nowMs });
  }

  async #connectionTo(endpoint: string): Promise<StandbySource> {
    const { source: clusterId } = (await this.parts.host.view()).record;
    // Before the first copy, a connection accepts any cluster.
    if (clusterId !== undefined && this.#connections.get(endpoint)?.clusterId !== clusterId)
      this.#disconnect(endpoint);
    const source = this.#connections.get(endpoint) ?? (await this.parts.connect(endpoint));
    this.#connections.set(endpoint, source);
    return source;
  }

  #disconnect(endpoint: string): void {
    this.#connections.get(endpoint)?.[Symbol.dispose]();
    this.#connections.delete(endpoint);
  }

  async #poll(source: StandbySource, session: Session | undefined): Promise<void> {
    const status = await source.status();
    if (session !== undefined) noteStatus(session, status);
    // Each may fail alone. Without a leader, for example, the source reports its status but not its users.
    const outcomes = await Promise.allSettled([this.parts.access.poll(source), this.#report(source, status)]);
    for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
  }

  async #report(source: StandbySource, status: SourceStatus): Promise<void> {
    const { host, access, backlog } = this.parts;
    const { revision, nowMs } = await host.view();
    backlog.noteStatus(status, nowMs);
    this.#endpointCheck.noteAnswer(source.endpoint, status.member);
    const { members = [] } = (await source.call("memberList", {}).catch(unlessTransient)) ?? {};
    // etcd's gRPC proxy lists itself instead.
    const isListTrue = members.some(({ ID }) => hex16(ID) === status.member);
    const { version, sizeBytes, usedBytes, alarms } = status;
    await host.save({
      sourceReport: {
        atMs: nowMs,
        isKeelson: await source.isKeelson(),
        version,
        leader: nameOf(members, status.leader),
        alarms,
        sizeBytes,
        usedBytes,
        quotaBytes: await source.quotaBytes(status.quotaBytes),
        unknownEndpoints: isListTrue ? this.#endpointCheck.unknownAmong(members) : [],
      },
      accessReadAtMs: access.readAtMs,
      backlogBasis: backlog.basisAt(revision),
    });
  }
}

function nameOf(members: readonly Member[], id: string | undefined): string | undefined {
  return members.find(({ ID }) => hex16(ID) === id)?.name || id;
}
