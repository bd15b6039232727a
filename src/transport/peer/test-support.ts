/** Members that consist only of a peer transport, for tests and measurements. */
import { createServer } from "node:net";
import type { EntryCompressor } from "../../base/compression/entry-compressor";
import type { FeatureLevels } from "../../base/feature-level";
import { CapturingLogger } from "../../base/test-support";
import type { PeerMessage } from "../../member/requests/peer-message";
import { systemClock } from "../../base/system";
import { type Rng, SeededRng } from "../../base/rng";
import type { LogEnd, PeerAddress, PeerHandler, Peers } from "../../member/ports";
import type { Clock } from "../../base/ports";
import type { Metrics } from "../../metrics/metrics";
import type { TlsSettings } from "../../config/server-options";
import { listenerTls, outgoingTls } from "../tls/security";
import { TlsFiles } from "../tls/tls-files";
import type { PeerPages, PeerTransport, PeerTransportOptions } from "./options";
import { createPeers } from "./peers";

export const clusterId = 0xec78_35e4_33d9_e2c0n;

export interface StubMemberOptions {
  readonly incarnation?: bigint;
  readonly clusterId?: bigint;
  readonly handler?: Partial<PeerHandler>;
}

export interface TestMemberOptions extends StubMemberOptions {
  readonly listenUrl?: string;
  readonly clock?: Clock;
  readonly electionTimeoutMs?: number;
  readonly helloTimeoutMs?: number;
  readonly metrics?: Metrics["network"];
  readonly pages?: PeerPages;
  readonly rng?: Rng;
  readonly tls?: TlsSettings;
  readonly localAddress?: string;
  readonly managed?: Pick<PeerTransportOptions, "gate" | "answerManaged">;
}

/** A fake member that has only a peer transport. It records the messages that it receives. */
export abstract class StubMember implements PeerHandler {
  abstract readonly transport: Peers;
  readonly received: PeerMessage[] = [];
  readonly removedBy: bigint[] = [];
  readonly unknownMembers: PeerAddress[] = [];
  readonly removedIds = new Set<bigint>();
  /** The ids for which `hasLived` returns true: members that are known to have had data before. */
  readonly livedIds = new Set<bigint>();
  readonly lostDataBy: bigint[] = [];
  /** A peer whose log ends before this index is an outdated copy. */
  requiredIndex = 0;
  outdatedReports = 0;
  logEnd: LogEnd = { index: 5, term: 2 };
  levels: FeatureLevels = { oldest: 1, newest: 9 };
  compressor: EntryCompressor | undefined;
  isFresh = false;
  url = "";

  constructor(
    readonly id: bigint,
    readonly options: StubMemberOptions = {},
  ) {}

  get address(): PeerAddress {
    return { id: this.id, peerUrls: [this.url] };
  }

  start(...others: (StubMember | PeerAddress)[]): void {
    this.transport.start(
      {
        clusterId: this.options.clusterId ?? clusterId,
        memberId: this.id,
        incarnation: this.options.incarnation ?? 1n,
        peerUrls: () => [this.url],
        isFresh: () => this.isFresh,
        logEnd: () => this.logEnd,
        levels: () => this.levels,
      },
      this,
    );
    this.knows(...others);
  }

  knows(...others: (StubMember | PeerAddress)[]): void {
    this.transport.setMembers(others.map((one) => (one instanceof StubMember ? one.address : one)));
  }

  receive(message: PeerMessage): void {
    if (this.options.handler?.receive === undefined) this.received.push(message);
    else this.options.handler.receive(message);
  }

  readPiece(from: bigint, name: string, offset: number, bytesMax: number): Promise<Uint8Array> {
    const { handler } = this.options;
    if (handler?.readPiece === undefined) return Promise.reject(new Error(`there is no file ${name}`));
    return handler.readPiece(from, name, offset, bytesMax);
  }

  isRemoved(id: bigint): boolean {
    return this.removedIds.has(id);
  }

  removed(by: bigint): void {
    this.removedBy.push(by);
  }

  hasLived(id: bigint): boolean {
    return this.livedIds.has(id);
  }

  lostData(by: bigint): void {
    this.lostDataBy.push(by);
  }

  isOutdatedCopy(_id: bigint, { index }: LogEnd, _isSecondProcess: boolean): boolean {
    return index < this.requiredIndex;
  }

  outdatedCopy(): void {
    this.outdatedReports++;
  }

  unknownMember(address: PeerAddress): void {
    this.unknownMembers.push(address);
  }

  heartbeat(to: Pick<StubMember, "id">, readRound: number): PeerMessage {
    return { kind: "heartbeat", from: this.id, to: to.id, term: 1, commit: 0, readRound };
  }

  append(to: Pick<StubMember, "id">, index: number, bytes: number): PeerMessage {
    return {
      kind: "append",
      from: this.id,
      to: to.id,
      term: 1,
      previousIndex: index - 1,
      previousTerm: 1,
      commit: 0,
      entries: [{ term: 1, index, kind: "command", data: Buffer.alloc(bytes, index) }],
    };
  }

  /** The read rounds of all received heartbeats, in order. */
  get rounds(): number[] {
    return this.received.flatMap((one) => (one.kind === "heartbeat" ? [one.readRound] : []));
  }
}

/** A member with the real transport, on a port of its own. */
export class TestMember extends StubMember {
  readonly log = new CapturingLogger();
  readonly failures: unknown[] = [];
  readonly transport: PeerTransport;

  constructor(id: bigint, options: TestMemberOptions = {}) {
    super(id, options);
    this.transport = createPeers({
      listenUrls: [options.listenUrl ?? "http://127.0.0.1:0"],
      clock: options.clock ?? systemClock,
      rng: options.rng ?? new SeededRng(Number(id)),
      log: this.log,
      electionTimeoutMs: options.electionTimeoutMs ?? 1000,
      ...(options.helloTimeoutMs === undefined ? {} : { helloTimeoutMs: options.helloTimeoutMs }),
      ...(options.tls !== undefined && {
        security: listenerTls(
          new TlsFiles(options.tls, this.log, "peer"),
          "peer",
          ["h2", "http/1.1"],
          this.log,
        ),
        outgoingTls: outgoingTls(options.tls),
      }),
      ...(options.localAddress === undefined ? {} : { localAddress: options.localAddress }),
      ...options.managed,
      pages: () => options.pages,
      ...(options.metrics === undefined ? {} : { metrics: options.metrics }),
      fatal: (error) => this.failures.push(error),
    });
  }

  static async open(id: bigint, options: TestMemberOptions = {}): Promise<TestMember> {
    const member = new TestMember(id, options);
    member.url = (await member.transport.listen())[0]!;
    return member;
  }

  connected(to: TestMember): boolean {
    return (
      this.transport.roundTripMs(to.id) !== undefined && this.transport.activeSinceMs(to.id) !== undefined
    );
  }

  logged(message: string, reason?: string): number {
    return this.log.lines.filter(
      (line) =>
        line.message === message && (reason === undefined || String(line.fields["reason"]).includes(reason)),
    ).length;
  }
}

/** A URL at which nothing listens. */
export async function unusedUrl(): Promise<string> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as { port: number };
  server.close();
  return `http://127.0.0.1:${port}`;
}
