/**
 * Figures that the console shows but the member itself does not know. They come from metrics, the operating
 * system and flags.
 */
import { readdir, readFile } from "node:fs/promises";
import { attempt } from "../base/attempt";
import { hasTls, isLoopback, type ServerOptions } from "../config/server-options";
import { quotaBytesDefault } from "../base/limits";
import type { Disk } from "../base/ports";
import { keyFileRisks, leftoverRisks } from "../service/status/encryption-risks";
import type { Machine, Measures, Posture } from "../service/status/member-status";
import { comparableSettings } from "../service/deployment/settings";
import { type Buckets, quantileMs } from "../service/status/series";
import { Histogram } from "./instruments";
import type { Metrics } from "./metrics";
import { parseLimit } from "./process";

const diskAgeMsMax = 5_000;
const memoryAgeMsMax = 1_000;

/** Caches a reading for `ageMsMax`. When reading fails, the last value is returned. */
function cached<Value>(ageMsMax: number, first: Value, read: () => Value): () => Value {
  let readAtMs = Number.NEGATIVE_INFINITY;
  let value = first;
  return () => {
    const nowMs = performance.now();
    if (nowMs - readAtMs < ageMsMax) return value;
    readAtMs = nowMs;
    try {
      value = read();
    } catch {
      // Reading can fail, for example when no file descriptor is free.
    }
    return value;
  };
}

function postureOf(options: ServerOptions): Posture {
  const endpoints = [...options.listenClientEndpoints, ...options.listenClientHttpEndpoints];
  return {
    clientTls: endpoints.every(hasTls),
    peerTls: options.listenPeerEndpoints.every(hasTls),
    adminToken: options.adminTokenFile !== undefined,
    loopbackOnly: endpoints.every(isLoopback),
  };
}

/**
 * Texts that the console shows for these flags when they are unset. The literal defaults, empty or 0 as in
 * etcd, would not tell the user what is in effect.
 */
const defaultsInWords: Readonly<Record<string, string>> = {
  cors: "same origin only",
  "host-whitelist": "IP addresses, private hostnames and this server's hostnames",
  "quota-backend-bytes": `${quotaBytesDefault}`,
};

export function settingsOf({ effectiveFlags, settingOrigins }: ServerOptions): Measures["settings"] {
  return Object.entries(effectiveFlags).map(([name, value]) => ({
    name,
    value: settingOrigins[name] === undefined ? (defaultsInWords[name] ?? value) : value,
    from: settingOrigins[name],
  }));
}

/** The figures that the console shows. `requests` is the histogram of unary call durations in seconds. */
export function consoleMeasures(
  options: ServerOptions,
  metrics: Metrics,
  disk: Disk,
  requests: Histogram,
  roundTripMs: Measures["roundTripMs"],
  tls: { expiries(): Readonly<Machine["certificates"]>; sharedCa: Measures["sharedCa"] },
): Measures {
  const settings = settingsOf(options);
  const keyRisks = keyFileRisks(options);
  return {
    settings,
    posture: postureOf(options),
    requests: () => requests,
    fsyncs: () => metrics.wal.fsync,
    applies: () => summed(metrics),
    longestStallMs: () => metrics.keelson.longestStall.value * 1_000,
    memoryBytes: cached(memoryAgeMsMax, 0, () => process.memoryUsage.rss()),
    diskFreeBytes: cached<number | undefined>(diskAgeMsMax, undefined, () =>
      attempt(() => disk.freeBytes(options.dataDirectory)),
    ),
    roundTripMs,
    cpuMs() {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1_000;
    },
    snapshotsTaken: () => metrics.backend.snapshot.counts.reduce((sum, count) => sum + count, 0),
    sharedCa: tls.sharedCa,
    async machine() {
      const sharedCa = tls.sharedCa();
      const fsyncP99Ms = quantileMs(metrics.wal.fsync.bounds, metrics.wal.fsync.counts, 0.99);
      const encryptionRisks = [...keyRisks, ...(options.encryption.key ? await leftoverRisks(options) : [])];
      return {
        openFiles: (await readdir("/proc/self/fd")).length,
        openFilesMax: parseLimit(await readFile("/proc/self/limits", "utf8"), "Max open files"),
        autoCompaction: options.autoCompaction !== undefined,
        syncs: !options.unsafeNoFsync,
        ...(fsyncP99Ms === undefined ? {} : { fsyncP99Ms }),
        certificates: tls.expiries().map(({ file, atMs, ofClient = false }) => ({ file, atMs, ofClient })),
        ...(sharedCa && { sharedCa }),
        ...(encryptionRisks.length > 0 && { encryptionRisks }),
        settings: comparableSettings(settings),
      };
    },
    wallMs: () => Date.now(),
  };
}

/** The apply durations of all operations in one histogram. */
function summed(metrics: Metrics): Buckets {
  let total: Histogram | undefined;
  for (const [, { bounds, counts }] of metrics.server.applyDuration.entries()) {
    total ??= new Histogram(bounds);
    for (let bucket = 0; bucket < counts.length; bucket++) total.counts[bucket]! += counts[bucket]!;
  }
  return total ?? new Histogram(new Float64Array(0));
}
