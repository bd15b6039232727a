/** The options of the peer transport, and its interface. */
import type { Logger } from "../../base/log";
import type { Rng } from "../../base/rng";
import type { PeerAddress, Peers } from "../../member/ports";
import type { Clock } from "../../base/ports";
import type { Metrics } from "../../metrics/metrics";
import type { SecurityOptions } from "../listener";
import type { OutgoingTls } from "./dial";
import type { SecretGate } from "./secret-gate";

/** One member in the response to `GET /members` on the peer port. etcd serves the same endpoint. */
export interface MemberPage {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

/** The data behind the peer port's informational pages, such as /members and /version. */
export interface PeerPages {
  readonly clusterId: bigint;
  readonly memberId?: bigint;
  /**
   * The cluster's members, or undefined while this member may not know all of them yet. A partial list would wrongly
   * suggest that the missing members were removed.
   */
  members(): readonly MemberPage[] | undefined;
  /** The last entry of the Raft log, as TERM-INDEX. */
  logEnd?(): string;
  /** Whether an election has shown that the log is an old copy. */
  isOutdated?(): boolean;
  /** Whether the member is configured to encrypt its data. */
  readonly hasMasterKey?: boolean;
  versions(): { readonly etcdserver: string; readonly etcdcluster: string; readonly storage: string };
  /** The client URLs to suggest to a client that connects to the peer port by mistake. */
  clientUrls(): readonly string[];
}

export interface PeerTransportOptions {
  /**
   * The http or https URLs to listen on. Port 0 picks a free port. If the list is empty, no member can dial this
   * one.
   */
  readonly listenUrls: readonly string[];
  /** TLS settings for listening on https URLs. */
  readonly security?: SecurityOptions;
  /** TLS settings for dialing https peer URLs. Default: the system's CAs, and no client certificate. */
  readonly outgoingTls?: OutgoingTls;
  /** The source address for connections to other members. If absent, the operating system picks one. */
  readonly localAddress?: string;
  /** Present if the cluster has a secret. */
  readonly gate?: SecretGate | undefined;
  /** Answers the requests of managed mode, from `listen` on. */
  readonly answerManaged?: (body: Uint8Array) => Promise<Uint8Array>;
  /** Called when a peer that is not a known member connects and sends its URLs. */
  readonly unknownMember?: (address: PeerAddress) => void;
  readonly clock: Clock;
  readonly rng: Rng;
  readonly log: Logger;
  /** A member from which nothing is received for about this long counts as disconnected. */
  readonly electionTimeoutMs: number;
  /** A connection is closed if it has not completed the peer handshake within this time. Default 5 s. */
  readonly helloTimeoutMs?: number;
  /**
   * Returns the data for /members and /version. While the member starts, returns undefined, and those paths respond
   * with status 503.
   */
  readonly pages: () => PeerPages | undefined;
  readonly metrics?: Metrics["network"];
  /**
   * Called after an unexpected error in the transport or in the member's handler. The process must end then.
   */
  readonly fatal: (error: unknown) => void;
}

/** The peer transport of a running server. */
export interface PeerTransport extends Peers {
  /**
   * Binds the peer port, and resolves with the URLs and their actual ports. Call it before `start`. Until `start`
   * is called, incoming connections are refused, and the peers retry. If any address cannot be bound, the promise
   * rejects and no port stays open.
   */
  listen(): Promise<readonly string[]>;
  /** The last measured round trip to a member. Undefined when it is not connected. */
  roundTripMs(id: bigint): number | undefined;
  /** Whether another member has successfully dialed one of this member's advertised peer URLs. */
  readonly isDialed: boolean;
  /** Whether a connection to this peer URL reaches this very process. */
  leadsHere(url: string): Promise<boolean | { readonly tlsProblem: string }>;
}
