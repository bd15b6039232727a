/** The vocabulary of quotas, shared by the state, the APIs and the commands. */
import { fromBinaryString } from "../bytes";
import { piecesOf } from "../text/format";

/** What a quota applies to. The name of a prefix is a binary string. */
export interface QuotaTarget {
  readonly kind: "prefix" | "user";
  readonly name: string;
}

export const limitNames = [
  "bytes",
  "keys",
  "requestsPerSecond",
  "writeBytesPerSecond",
  "watches",
  "leases",
] as const;
export type LimitName = (typeof limitNames)[number];

export const replicatedPoolNames = ["idempotentResults", "idempotentBytes", "rollbacks"] as const;
/** The pools that all users share. Each has a built-in limit per user (`shared-pool.ts`). */
export type PoolName = (typeof replicatedPoolNames)[number] | "consoleStreams" | "jobs";

/** An absent limit does not apply. */
export type QuotaLimits = { readonly [Name in LimitName]?: number } & {
  /** The share in fair scheduling, relative to the default of 1. */
  readonly weight?: number;
  /** If true, a request that exceeds a limit is reported but not refused. */
  readonly warnOnly?: boolean;
};

/** Members warn when usage reaches this fraction of a limit. */
export const quotaWarningRatio = 0.8;

/** Why a request was refused. */
export interface QuotaBreach {
  readonly target: QuotaTarget;
  readonly limit: LimitName | PoolName;
  /** Absent if the caller may not read the whole prefix, because the usage would then reveal other users' data. */
  readonly figures?: { readonly max: number; readonly usage: number; readonly requested: number };
  /** Absent if waiting does not help. */
  readonly retryAfterMs?: number;
}

const nouns: Readonly<Record<LimitName | PoolName, string>> = {
  bytes: "bytes",
  keys: "keys",
  requestsPerSecond: "requests per second",
  writeBytesPerSecond: "written bytes per second",
  watches: "watches",
  leases: "leases",
  idempotentResults: "stored idempotent results",
  idempotentBytes: "bytes of stored idempotent results",
  rollbacks: "pending rollbacks",
  consoleStreams: "open console pages",
  jobs: "running jobs",
};

export function limitText(limit: LimitName | PoolName): string {
  return nouns[limit];
}

/**
 * Formats a target, for example `prefix "/registry/events/"`. Invisible characters and invalid bytes are shown as
 * placeholders.
 */
export function targetText({ kind, name }: QuotaTarget): string {
  const pieces = piecesOf(kind === "prefix" ? fromBinaryString(name) : Buffer.from(name));
  return `${kind} "${pieces.map(({ text, named }) => (named ? `⟨${text}⟩` : text)).join("")}"`;
}

export function breachText({ target, limit, figures, retryAfterMs }: QuotaBreach): string {
  const amounts =
    figures && ` (limit ${figures.max}, usage ${figures.usage}, requested ${figures.requested})`;
  const advice = retryAfterMs === undefined ? "" : `; retry in ${retryAfterMs} ms`;
  return `${nouns[limit]} of ${targetText(target)}${amounts ?? ""}${advice}`;
}
