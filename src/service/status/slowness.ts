/** Pure functions that decide from a member's metrics whether it is slow, and why. */
import { type Static, Type } from "@sinclair/typebox";
import { fromBinaryString, utf8Text } from "../../base/bytes";
import { conditionTable } from "../../base/domain/condition-table";
import { countOf, millisecondsOf, written } from "../../base/text/format";
import { type Row, RowShape } from "./activity/report";
import type { Visibility } from "./activity/visibility";

/**
 * A member's performance in the last 15 seconds. Each figure is the median of three measurements, so that one
 * spike or election does not mark the cluster as slow.
 */
export const PaceShape = Type.Object({
  requestP99Ms: Type.Number(),
  fsyncP99Ms: Type.Number(),
  stallMs: Type.Number(),
  /** The round-trip time to the nearest member. */
  roundTripMs: Type.Number(),
  /** CPU usage, where 100 is one full core. */
  cpuPercent: Type.Number(),
  requestsPerSecond: Type.Number(),
  /**
   * `load` is the combination of client, method and prefix that took the most of this member's time. `coveredMs` is the
   * length of the measurement.
   */
  heaviest: Type.Optional(Type.Object({ load: RowShape, coveredMs: Type.Number() })),
});
export type Pace = Readonly<Static<typeof PaceShape>>;

export const slowRequestMs = 100;
export const slowFsyncMs = conditionTable.disk.levels.fsyncCriticalMs;
export const slowStallMs = 500;
export const slowRoundTripMs = 50;
const busyCpuPercent = 80;
/** A client's large requests are blamed for slowness if they use at least this share of a member's time. */
const suspectShare = 0.1;
/**
 * If one client uses at least `hogShare` of a member's time, a lower latency threshold applies. The client is then
 * reported when the p99 latency reaches `hoggedRequestMs`, rather than `slowRequestMs`.
 */
const hogShare = 0.3;
const hoggedRequestMs = 20;

/**
 * The causes of slowness, in the order they are reported. "load" and "stall" come first, because a busy event loop also
 * inflates the measured fsync and round-trip times.
 */
export const causes = ["load", "stall", "disk", "processor", "network", "unknown"] as const;

export interface Slowness {
  readonly cause: (typeof causes)[number];
  /** The member's id. */
  readonly member: string;
  readonly sentence: string;
  readonly fix: string;
  /**
   * The user and prefix of the client that `sentence` names, to suggest a quota. Set only if the caller may set quotas.
   */
  readonly suspect?: { readonly user?: string; readonly prefix?: string; readonly requestsPerSecond: number };
}

const counted = (count: number): string => countOf(Math.round(count));
const duration = (ms: number): string => written(millisecondsOf(ms));

function often(perSecond: number): string {
  if (perSecond >= 1.5) return `${counted(perSecond)} times per second`;
  return perSecond > 2 / 3 ? "once per second" : `every ${Math.round(1 / perSecond)} s`;
}

const isList = ({ found, requests, writes }: Row): boolean => writes === 0 && found >= 2 * requests;

/** Describes a client's load, omitting the address or keys if the caller may not see them. */
function loadWords({ load, coveredMs }: NonNullable<Pace["heaviest"]>, sight: Visibility): string {
  const { method, client = "", user = "", agent, key } = load.of;
  const address = client === "@" ? "a Unix socket" : client;
  const source = `${user === "" ? "" : `${user} at `}${address}${agent ? `, ${agent}` : ""}`;
  const who = sight.sees({ client, user }) ? ` (${source})` : "";
  const prefix =
    key && sight.sees({ key, isPrefix: true }) ? Buffer.from(fromBinaryString(key)).toString() : "";
  const does = isList(load)
    ? `lists ${counted(load.found / Math.max(1, load.requests - load.failed))} keys${prefix && ` under ${prefix}`}`
    : `calls ${method}${prefix && ` on ${prefix}`}`;
  return `One client${who} ${does} ${often((1_000 * load.requests) / coveredMs)}.`;
}

function suspectOf({ heaviest }: Pace, sight: Visibility): Pick<Slowness, "suspect"> {
  if (heaviest === undefined || !sight.seesAll) return {};
  const { load, coveredMs } = heaviest;
  // The samples truncate long user names, and a truncated name cannot be used for a quota.
  const user = load.of.user?.endsWith("…") === true ? undefined : load.of.user;
  const prefix = utf8Text(fromBinaryString(load.of.key ?? ""));
  if (!user && !prefix) return {};
  const requestsPerSecond = Math.round((1_000 * load.requests) / coveredMs);
  return { suspect: { ...(user && { user }), ...(prefix && { prefix }), requestsPerSecond } };
}

function findingsOf(
  name: string,
  pace: Pace,
  othersWait: boolean,
  sight: Visibility,
): Omit<Slowness, "member">[] {
  const found: Omit<Slowness, "member">[] = [];
  const { heaviest, requestP99Ms } = pace;
  const waits = requestP99Ms >= slowRequestMs;
  if (heaviest !== undefined && heaviest.load.busyMs >= heaviest.load.requests) {
    const share = heaviest.load.busyMs / heaviest.coveredMs;
    if ((othersWait && share >= suspectShare) || (share >= hogShare && requestP99Ms >= hoggedRequestMs)) {
      const advice = isList(heaviest.load)
        ? "Change the client to list once and then watch, or to paginate."
        : "Change the client to send fewer or smaller requests.";
      const fix = `These requests use ${Math.min(100, Math.round(100 * share))} % of the processing time on ${name}. ${advice}`;
      found.push({ cause: "load", sentence: loadWords(heaviest, sight), fix, ...suspectOf(pace, sight) });
    }
  }
  if (pace.stallMs >= slowStallMs) {
    found.push({
      cause: "stall",
      sentence: `${name} stalls repeatedly, for ${duration(pace.stallMs)} at a time.`,
      fix: "Check its host for CPU throttling, swapping and noisy neighbors.",
    });
  }
  if (pace.fsyncP99Ms >= slowFsyncMs || (waits && pace.fsyncP99Ms >= requestP99Ms / 2)) {
    found.push({
      cause: "disk",
      sentence: `The fsync latency on ${name} is ${duration(pace.fsyncP99Ms)} (p99).`,
      fix: "Every write waits for an fsync. Move other workloads off that disk, or use a faster disk.",
    });
  }
  if (waits && pace.cpuPercent >= busyCpuPercent) {
    found.push({
      cause: "processor",
      sentence: `${name} is CPU-bound at ${counted(pace.requestsPerSecond)} requests per second.`,
      fix: `${heaviest === undefined ? "" : `${loadWords(heaviest, sight)} `}Reduce the load, or spread clients across more members.`,
      ...suspectOf(pace, sight),
    });
  }
  if (waits && pace.roundTripMs >= slowRoundTripMs) {
    found.push({
      cause: "network",
      sentence: `The round-trip time from ${name} to the nearest member is ${duration(pace.roundTripMs)}.`,
      fix: "Every write and linearizable read requires a round trip. Check the network between the members.",
    });
  }
  // Keep only the first cause, because the others may be its symptoms.
  found.splice(1);
  if (waits) {
    found.push({
      cause: "unknown",
      sentence: `The request latency on ${name} is ${duration(requestP99Ms)} (p99).`,
      fix: "Check the list of slow requests to see which stage takes the longest.",
    });
  }
  return found;
}

/** What makes these members slow, the likeliest cause first. Empty if none is slow. */
export function slownessOf(
  members: readonly { readonly id: string; readonly name: string; readonly pace?: Pace | undefined }[],
  sight: Visibility,
): Slowness[] {
  // Look at the latency of every member. When a client overloads the leader, the slow requests may all be on followers.
  const anyWaits = members.some(({ pace }) => (pace?.requestP99Ms ?? 0) >= slowRequestMs);
  return members
    .toSorted((a, b) => (b.pace?.requestP99Ms ?? 0) - (a.pace?.requestP99Ms ?? 0))
    .flatMap(({ id, name, pace }) =>
      pace === undefined
        ? []
        : findingsOf(name || id, pace, anyWaits, sight).map((found) => ({ ...found, member: id })),
    )
    .sort((a, b) => causes.indexOf(a.cause) - causes.indexOf(b.cause));
}
