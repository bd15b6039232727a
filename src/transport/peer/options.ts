/** The options of the peer transport, and its interface. */
import type { Logger } from "../../log";
import type { Clock, Peers, Rng } from "../../ports";
import type { Metrics } from "../../metrics/metrics";
import type { SecurityOptions } from "../listener";
import type { OutgoingTls } from "./dial";

/** A member in the answer to `GET /members` on the peer port, which etcd has too. */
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
  /** Undefined while the list may be incomplete. Missing members would look as if they had been removed. */
  members(): readonly MemberPage[] | undefined;
  versions(): { readonly etcdserver: string; readonly etcdcluster: string; readonly storage: string };
  /** The URLs for clients. They are told to clients that use the peer port by mistake. */
  clientUrls(): readonly string[];
}

export interface PeerTransportOptions {
  /** `http://host:port` or https; port 0 picks a free one. Empty: no member can connect to this one. */
  readonly listenUrls: readonly string[];
  /** How https URLs are served. */
  readonly security?: SecurityOptions;
  /** TLS settings for dialing https peer URLs. Default: the system's CAs, and no client certificate. */
  readonly outgoingTls?: OutgoingTls;
  /** The address of this machine from which members are dialed. Absent: the system picks one. */
  readonly localAddress?: string;
  readonly clock: Clock;
  readonly rng: Rng;
  readonly log: Logger;
  /** A member from which nothing is received for about this long counts as disconnected. */
  readonly electionTimeoutMs: number;
  /** A connection is closed if no member has introduced itself on it within this time. Default 5 s. */
  readonly helloTimeoutMs?: number;
  /** Returns undefined while the member is starting. Pages are then answered with status 503. */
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
   * Binds the peer port. Has to be called before `start`. Connections that arrive in between are refused, and
   * tried again by the other member. Resolves with the URLs and their actual ports. If an address cannot be
   * bound, rejects and leaves no port open.
   */
  listen(): Promise<readonly string[]>;
  /** The last measured round trip to a member. Undefined when it is not connected. */
  roundTripMs(id: bigint): number | undefined;
  /** Whether another member has connected to this one at the peer URLs that the cluster knows. */
  readonly isDialed: boolean;
  /** Whether a peer URL leads to this process. */
  leadsHere(url: string): Promise<boolean>;
}
