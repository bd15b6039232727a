/** Validates a request to create a watcher. W2, W3 and so on are rules in `rules.md`. The error messages match etcd's. */
import { toBinaryString } from "../base/bytes";
import { refusals } from "../base/errors";
import { type Revision, toCounter } from "../base/ids";
import { type WatchCreateRequest, WatchCreateRequest_FilterType } from "../proto/gen/etcd/rpc_pb";
import type { Interest } from "./interest";
import { endOfKeys } from "./interval-index";

/** A request with this watch id leaves the choice of the id to the server (W2). */
export const automaticId = 0n;

export interface CreateFacts {
  /** Whether the stream already has a watcher with the id in the request. */
  readonly isIdInUse: boolean;
  readonly compactedRevision: Revision;
}

export interface WatcherSettings {
  readonly interest: Interest;
  /** With 0, the watcher starts after the current revision (W10). A future revision is valid too (W9). */
  readonly startRevision: Revision;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
}

export type CreateDecision =
  /** The client gets one response with the reason, and no watch id is assigned. */
  | { readonly kind: "refused"; readonly reason: string }
  /** As in etcd, the client is told that the watcher was created, and then that a compaction has canceled it. */
  | { readonly kind: "compacted" }
  | { readonly kind: "accepted"; readonly settings: WatcherSettings };

/** The first rule that applies decides. */
export function decideCreate(request: WatchCreateRequest, facts: CreateFacts): CreateDecision {
  // W6: a negative revision is older than any history.
  if (request.startRevision < 0n) return { kind: "refused", reason: refusals.compacted.text };

  // W4: a range without keys could never have an event.
  const interest = interestOf(request);
  const isRangeEmpty = interest.end !== undefined && interest.end <= interest.start;
  if (isRangeEmpty) return { kind: "refused", reason: "mvcc: watcher range is empty" };

  // W3: the client could not tell the responses of two watchers with one id apart.
  const isDuplicate = request.watchId !== automaticId && facts.isIdInUse;
  if (isDuplicate) return { kind: "refused", reason: "mvcc: duplicate watch ID provided on the WatchStream" };

  // W7, W8: a compaction keeps the events of its own revision, so only an earlier start would miss events.
  const startRevision = startRevisionOf(request);
  const missesEvents = startRevision !== 0 && startRevision < facts.compactedRevision;
  if (missesEvents) return { kind: "compacted" };

  const { fragment, progressNotify } = request;
  return { kind: "accepted", settings: { interest, startRevision, fragment, progressNotify } };
}

function interestOf(request: WatchCreateRequest): Interest {
  return {
    // W5: an empty key stands for the smallest valid key.
    start: request.key.length === 0 ? "\0" : toBinaryString(request.key),
    end: endOf(request),
    noPut: request.filters.includes(WatchCreateRequest_FilterType.NOPUT),
    noDelete: request.filters.includes(WatchCreateRequest_FilterType.NODELETE),
    previous: request.prevKv,
  };
}

/** W5: without a range end, one key is watched. A range end of one zero byte means that there is no upper bound. */
function endOf({ rangeEnd }: WatchCreateRequest): string | undefined {
  if (rangeEnd.length === 0) return undefined;
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return endOfKeys;
  return toBinaryString(rangeEnd);
}

/** Clamps the start revision to the largest safe integer, which the store never reaches. */
function startRevisionOf({ startRevision }: WatchCreateRequest): Revision {
  if (startRevision > BigInt(Number.MAX_SAFE_INTEGER)) return Number.MAX_SAFE_INTEGER;
  return toCounter(startRevision, "start revision");
}
