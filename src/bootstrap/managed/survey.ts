/** Finds out who else is there, and asks each of them what its volume holds. */
import { type Static, type TSchema, Type } from "@sinclair/typebox";
import { messageOf } from "../../base/errors";
import { printable } from "../../member/managed/admission";
import type { Waiting } from "../../member/managed/protocol";
import { decodeJson, encodeJson } from "../../member/requests/peer-json";
import type { Clock } from "../../base/ports";
import type { NodeIo, NodeOptions } from "./io";
import { type Hello, HelloShape, type ManagedRequest } from "./messages";
import type { Volume, VolumeNote } from "./volume";

export const surveyTimeoutMs = 3_000;
/** More addresses than this are a mistake in `--peers`. */
const urlsMax = 128;
/** A member that has said that its cluster exists is believed, and asked, for this long. */
const announcementMs = 10_000;
export const announceMs = 500;
/** An announcement to a machine that was off times out before the next one is sent. */
const listenMs = 3 * announceMs;

/** The result of asking every known peer once what its volume holds. */
export interface PeerSurvey {
  /** The result of discovery. Only these can be the founders of a new cluster. */
  readonly discovered: readonly string[];
  /** The members that have announced their cluster to this machine. */
  readonly announcers: readonly string[];
  /** Why discovery failed. */
  readonly problem: string | undefined;
  readonly answers: ReadonlyMap<string, Hello>;
  /** Why each of the other URLs did not answer. */
  readonly failures: ReadonlyMap<string, string>;
}

export interface Addressee {
  readonly name: string;
  readonly peerUrl: string;
  /** True if no member has this address any more. */
  readonly isFormer?: boolean;
}

/** The only source of addresses, so that no decision depends on `--peers` alone. */
export class Contacts {
  /** The latest member list. The volume's note lags behind it while the disk is full. */
  members: VolumeNote["members"];
  /** When each member last said that its cluster exists, by its peer URL. */
  readonly #announced = new Map<string, number>();
  /** When an announcement last came to this machine's name, or to the address of a current member. */
  #recognizedAtMs = Number.NEGATIVE_INFINITY;
  /** The peer URLs to which an announcement is on its way. */
  readonly #announcing = new Set<string>();
  /** By this time, the members that miss this machine have announced themselves. */
  readonly listensUntilMs: number;

  constructor(
    private readonly options: NodeOptions,
    private readonly io: NodeIo,
    private readonly volume: Volume,
  ) {
    this.listensUntilMs = io.clock.monotonicMs() + listenMs;
  }

  /** A wiped machine must find the cluster, and must not form another one, whatever its `--peers` lists. */
  announceTo(addressees: readonly Addressee[], ownUrl: string): void {
    for (const { peerUrl, ...addressee } of addressees) {
      if (this.#announcing.has(peerUrl)) continue;
      this.#announcing.add(peerUrl);
      const request: ManagedRequest = { kind: "cluster-exists", ...addressee, peerUrls: [ownUrl] };
      const done = () => this.#announcing.delete(peerUrl);
      ask(this.io, peerUrl, request, Type.Unknown(), 2 * announceMs).then(done, done);
    }
  }

  /** The other members, as far as they are stored. */
  get others(): Addressee[] {
    const members = (this.members ?? this.volume.note.members ?? []).filter(
      ({ name }) => name !== this.options.name,
    );
    // Names are missing until a new member has caught up. The recipient needs none at a current address.
    return members.map(({ name, peerUrls }) => ({ name: name || "unknown", peerUrl: peerUrls[0]! }));
  }

  heard({ name, peerUrls, isFormer }: Extract<ManagedRequest, { kind: "cluster-exists" }>): void {
    const nowMs = this.io.clock.monotonicMs();
    if (this.#announcers().length < urlsMax) this.#announced.set(peerUrls[0]!, nowMs);
    // At a current address the name is not compared, because a wiped machine may have another one.
    if (isFormer !== true || name === this.options.name) this.#recognizedAtMs = nowMs;
  }

  /** Whether a cluster has recently claimed this machine by more than the former address of another member. */
  get isRecognized(): boolean {
    return this.io.clock.monotonicMs() - this.#recognizedAtMs < announcementMs;
  }

  /** Whether a cluster has recently claimed this machine as a current or former member. */
  get isClaimed(): boolean {
    return this.#announcers().length > 0;
  }

  #announcers(): string[] {
    const nowMs = this.io.clock.monotonicMs();
    for (const [url, atMs] of this.#announced)
      if (nowMs - atMs >= announcementMs) this.#announced.delete(url);
    return [...this.#announced.keys()];
  }

  /**
   * Asks `--peers`, the stored members, the founders that this volume has promised, and the members that have announced
   * themselves. `timeoutMs` limits discovery, and then the requests. With `memberId`, they say what they know of that member.
   */
  async survey(timeoutMs: number, memberId?: string, moreUrls: readonly string[] = []): Promise<PeerSurvey> {
    const { name, isRenamed } = this.options;
    const { members, founded, promise, seen, volumeId } = this.volume.note;
    // The original of a copy runs at the stored address, which --peers may not list.
    const hasPeers = (members ?? founded?.founders ?? []).length > 1;
    const mayBeCopy = isRenamed === true || (this.members === undefined && hasPeers);
    const founders = (promise?.formation ?? founded)?.founders.filter(
      (one) => one.volumeId !== volumeId || (mayBeCopy && hasPeers),
    );
    const others = (this.members ?? members)?.filter((one) => one.name !== name || mayBeCopy);
    const announcers = this.#announcers();
    const urls = [
      ...(others ?? founders ?? []).map(({ peerUrls }) => peerUrls[0]!),
      ...announcers,
      ...moreUrls,
    ];
    const discovery = this.io.discover(seen?.voterUrls);
    return { ...(await survey(this.io, timeoutMs, discovery, urls, memberId)), announcers };
  }
}

async function survey(
  io: NodeIo,
  timeoutMs: number,
  discovery: Promise<readonly string[]>,
  urls: readonly string[],
  memberId?: string,
): Promise<Omit<PeerSurvey, "announcers">> {
  let discovered: readonly string[] = [];
  let problem: string | undefined;
  try {
    const found = new Set(await within(io.clock, timeoutMs, discovery));
    if (found.size > urlsMax) problem = `found ${found.size} addresses (limit: ${urlsMax})`;
    else discovered = [...found].sort();
  } catch (error) {
    problem = messageOf(error);
  }
  const answers = new Map<string, Hello>();
  const failures = new Map<string, string>();
  const request: ManagedRequest = memberId === undefined ? { kind: "hello" } : { kind: "hello", memberId };
  const asked = [...new Set([...discovered, ...urls])].map(async (url) => {
    try {
      answers.set(url, await ask(io, url, request, HelloShape, timeoutMs));
    } catch (error) {
      failures.set(url, printable(messageOf(error)));
    }
  });
  await Promise.all(asked);
  const byUrl = <Value>(map: Map<string, Value>) => new Map([...map].sort(([a], [b]) => (a < b ? -1 : 1)));
  return { discovered, problem, answers: byUrl(answers), failures: byUrl(failures) };
}

export async function ask<Shape extends TSchema>(
  io: NodeIo,
  url: string,
  request: ManagedRequest,
  shape: Shape,
  timeoutMs: number,
): Promise<Static<Shape>> {
  return decodeJson(
    shape,
    await within(io.clock, timeoutMs, io.request(url, encodeJson(request), timeoutMs)),
  );
}

/** The answers of all processes but the one with this incarnation. */
export function othersIn({ answers }: PeerSurvey, incarnation: string): Hello[] {
  return [...answers.values()].filter((hello) => hello.incarnation !== incarnation);
}

/** Undefined if discovery worked and all peers answered. */
export function incompleteness({ discovered, problem, failures }: PeerSurvey): Waiting | undefined {
  if (problem !== undefined) return { reason: "discovery", message: `cannot resolve --peers: ${problem}` };
  if (discovered.length === 0)
    return { reason: "discovery", message: "--peers does not resolve to any address" };
  if (failures.size === 0) return undefined;
  const list = [...failures].map(([url, why]) => `${url} (${why})`).join(", ");
  return {
    reason: "unreachable",
    message: `no response from ${list}; an unreachable member may have the cluster's data`,
  };
}

async function within<Result>(clock: Clock, timeoutMs: number, work: Promise<Result>): Promise<Result> {
  const { promise, reject } = Promise.withResolvers<never>();
  const cancel = clock.after(timeoutMs, () => reject(new Error("timed out")));
  try {
    return await Promise.race([work, promise]);
  } finally {
    cancel();
  }
}
