/**
 * Builds this member's activity report from its sampled requests and its current watchers and connections.
 */
import type { Call } from "../../../api/call";
import type { ConnectionFacts } from "../../../api/observer";
import { fromBinaryString } from "../../../base/bytes";
import type { DelayedFlow } from "../../../member/scheduling/delays";
import { endOfKeys } from "../../../watch/interval-index";
import type { Watcher, WatchStream } from "../../../watch/stream";
import { hotKeys } from "./hot-keys";
import { spanOfKeys } from "./key-span";
import { type Report, reportRowsMax, type SlowWatcher } from "./report";
import { agentName, type Sampler, userName } from "./sampler";
import { leading } from "./tally";

export interface ActivitySources {
  readonly sampler: Sampler;
  watchStreams(): Iterable<readonly [WatchStream, Pick<Call, "caller" | "remote" | "userAgent">]>;
  grpcConnections(): readonly ConnectionFacts[];
  /** The number of connections of all protocols. */
  connections(): number;
  /** The longest stall of the event loop since the last call. 0 if none lasted a heartbeat interval. */
  takeStallMs(): number;
}

export function ownReport(
  sources: ActivitySources,
  windowMs: number,
  member: string,
  revision: number,
  delayed: readonly DelayedFlow[] = [],
): Report {
  const { tally, coveredMs } = sources.sampler.sum(windowMs);
  const { methods, clients, prefixes, loads, errors, causes } = tally.tables;
  const connections = sources.grpcConnections();
  const watching = slowWatchers(sources, member, revision);
  return {
    coveredMs,
    slowMs: sources.sampler.slowMs,
    total: tally.total,
    methods: leading(methods.values(), reportRowsMax),
    clients: leading(clients.values(), reportRowsMax),
    prefixes: leading(prefixes.values(), reportRowsMax),
    keys: leading(hotKeys(tally), reportRowsMax),
    loads: leading(loads.values(), reportRowsMax),
    errors: leading(errors.values(), reportRowsMax),
    causes: leading(causes.values(), reportRowsMax),
    slowRequests: tally.slowRequests,
    slowWatchers: watching.slowest,
    connections: connections
      .toSorted((a, b) => b.unreadBytes - a.unreadBytes || b.callsBegun - a.callsBegun)
      .slice(0, reportRowsMax)
      .map(({ remote, userAgent, ageMs, callsBegun, activeCalls, unreadBytes }) => ({
        of: { client: remote, agent: agentName(userAgent) },
        member,
        ageMs,
        calls: callsBegun,
        openCalls: activeCalls,
        unreadBytes,
      })),
    delays: delayed.slice(0, reportRowsMax).map(({ user, client, prefix, ...figures }) => ({
      of: { client, user: userName(user), ...(prefix !== "" && { key: prefix, isPrefix: true }) },
      member,
      ...figures,
    })),
    counts: {
      slowRequests: tally.slowCount,
      watchers: watching.watchers,
      slowWatchers: watching.slow,
      grpcConnections: connections.length,
      httpConnections: Math.max(0, sources.connections() - connections.length),
    },
  };
}

function slowWatchers(sources: ActivitySources, member: string, revision: number) {
  let watchers = 0;
  let slow = 0;
  const behind = [];
  for (const [stream, call] of sources.watchStreams()) {
    watchers += stream.watchers.size;
    let last: Watcher | undefined;
    for (const watcher of stream.unsynced) if (last === undefined || watcher.next < last.next) last = watcher;
    if (last === undefined || last.next > revision) continue;
    slow += stream.unsynced.size;
    behind.push({ stream, call, last });
  }
  const slowest = behind
    .sort((a, b) => a.last.next - b.last.next)
    .slice(0, reportRowsMax)
    .map(({ stream, call, last }): SlowWatcher => {
      const { start, end = "" } = last.group.interest;
      const keys = {
        key: fromBinaryString(start),
        rangeEnd: fromBinaryString(end === endOfKeys ? "\0" : end),
      };
      return {
        of: {
          client: call.remote ?? "",
          user: userName(call.caller.user),
          agent: agentName(call.userAgent),
          ...spanOfKeys(keys),
        },
        member,
        watchers: stream.unsynced.size,
        revisionsBehind: revision - last.next + 1,
        blocked: stream.paused,
      };
    });
  return { watchers, slow, slowest };
}
