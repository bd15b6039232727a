/** Pauses the controllers of Kubernetes by holding the Leases of their leader election. `README.md` explains why. */
import { create } from "@bufbuild/protobuf";
import { randomUUID } from "node:crypto";
import { fromBinaryString } from "../../base/bytes";
import { spanOf, written } from "../../base/text/format";
import { TxnRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { namespaceKey } from "../../values/kubernetes/key-paths";
import {
  electingComponents,
  leaderLeaseKey,
  leaderRecordOf,
  withHolder,
} from "../../values/kubernetes/leader-lease";
import { shown } from "../../values/kubernetes/write-rules";
import { isRefused, withinRate } from "../../client/within-rate";
import { txnOf } from "../kv/batches";
import type { Commit, Current, ReadableStore, Store } from "./store";

const holderStart = "keelson-restore-";
/** A Lease that nobody has renewed for this long is not in use. The margin is for clocks that differ. */
const unusedMs = 5 * 60_000;
const renewalMsMax = 1_000;
/** How long the store may be unavailable while a run waits. In K3s, etcd restarts together with the controllers. */
const outageMsMax = 60_000;
/** A few losses are normal, such as when the store is replaced. More mean that a client ignores the leader election. */
const lossesMax = 5;
const pollMs = 50;

interface LeaderLease {
  readonly component: string;
  readonly key: string;
  readonly value: Uint8Array;
  readonly durationMs: number;
}

export interface PausePlan {
  readonly leases: readonly LeaderLease[];
  /** A warning for each control plane that cannot be paused. */
  readonly unpaused: readonly string[];
}

const listOf = (components: readonly string[]): string => [...new Set(components)].join(" and ");
const durationMsOf = ({ leases }: PausePlan): number => Math.max(...leases.map((one) => one.durationMs));

export const unpausedText = (controllers: string, reason: string): string =>
  `Keelson could not pause ${controllers}: ${reason}. ` +
  "Running controllers may ignore or delete the objects. Stop them before the writes, or restart them afterward and verify that the objects still exist.";

/** Finds the Leases of the control planes that use these `--etcd-prefix` values. */
export async function planPause(store: ReadableStore, prefixes: Iterable<string>): Promise<PausePlan> {
  const [leases, unpaused]: [LeaderLease[], string[]] = [[], []];
  for (const prefix of prefixes) {
    const found = await leasesOf(store, prefix).catch((error: unknown) => {
      if (!isRefused(error, "permissionDenied")) throw error;
      return electingComponents.map((): LeaderLease | string => "you may not read the Lease");
    });
    leases.push(...found.filter((one) => typeof one !== "string"));
    const missing = electingComponents.filter((_, at) => typeof found[at] === "string");
    if (missing.length > 0)
      unpaused.push(
        unpausedText(
          `${listOf(missing)} of ${shown(prefix)}`,
          found.find((one) => typeof one === "string")!,
        ),
      );
  }
  return { leases, unpaused };
}

/** Returns each component's Lease, or why it is unusable. Returns none if no API server uses the prefix. */
async function leasesOf(store: ReadableStore, prefix: string): Promise<(LeaderLease | string)[]> {
  const keys = electingComponents.map((component) => leaderLeaseKey(prefix, component));
  const versions = await store.read([...keys, namespaceKey(prefix, "kube-system")], true);
  if (versions.every((version) => version === undefined)) return [];
  return Promise.all(
    electingComponents.map(async (component, at) => {
      const value = versions[at]?.value;
      if (value === undefined) return "there is no Lease for leader election";
      const record = await leaderRecordOf(value);
      if (record === undefined) return "the Lease is encrypted or invalid";
      if (Date.now() - record.renewedAtMs > unusedMs) return "nobody is renewing the Lease";
      return { component, key: keys[at]!, value, durationMs: record.durationMs };
    }),
  );
}

/** The notes for a preview. `waits` is how often the run waits for the leaders to exit. */
export function pauseNotesOf(plan: PausePlan, waits = 1): string[] {
  if (plan.leases.length === 0) return [];
  const components = listOf(plan.leases.map(({ component }) => component));
  return [
    `${components} will restart, so that no controller acts on outdated caches. This adds about ${written(spanOf(waits * durationMsOf(plan)))}. ` +
      "Running pods are not affected, but none are created or scheduled meanwhile. The kubelet delays a restart that closely follows another. In K3s, the whole server restarts. " +
      "Operators and other controllers are not paused. Restart any that ignore the written objects.",
  ];
}

export class ControllerPause implements AsyncDisposable {
  readonly #holder = holderStart + randomUUID();
  readonly #keys: readonly string[];
  readonly #durationMs: number;
  /** The revision of the last write to the Leases, and when this run took them. Undefined unless it holds them. */
  #held: { readonly revision: bigint; readonly sinceMs: number; readonly isSettled: boolean } | undefined;
  #updating: Promise<void> | undefined;
  #outage: { readonly sinceMs: number; readonly error: unknown } | undefined;
  #losses = 0;
  #timer: Timer | undefined;

  /** `checkpoint` throws once the run is canceled. */
  constructor(
    private readonly store: Store,
    private readonly plan: PausePlan,
    private readonly checkpoint: () => void | Promise<void>,
  ) {
    this.#keys = plan.leases.map(({ key }) => key);
    this.#durationMs = durationMsOf(plan);
  }

  /** Takes the Leases, unless this run still holds them, and waits until their previous holders have exited. */
  async hold(): Promise<void> {
    if (this.#keys.length === 0) return;
    // An update that is already running may have read the Leases before the store was replaced.
    await this.#updating;
    await this.#update();
    const isUnavailable = this.#outage !== undefined;
    if (isUnavailable && this.#timer === undefined) throw this.#outage!.error;
    this.#timer ??= setInterval(() => void this.#update(), Math.min(renewalMsMax, this.#durationMs / 4));
    await this.#settledRevision();
  }

  /** Runs a transaction only while this run holds the Leases. Call {@link hold} first. */
  readonly commit: Commit = async (txn) => {
    if (this.#keys.length === 0) return this.store.commit(txn);
    for (;;) {
      const base = await this.#settledRevision();
      const { compare } = txnOf(
        this.#keys.map((key) => ({ key: fromBinaryString(key), value: undefined, base })),
      );
      const revision = await this.store.commit(
        create(TxnRequestSchema, { success: txn.success, compare: [...txn.compare, ...compare] }),
      );
      if (revision !== undefined) return revision;
      const versions = await this.store.read(this.#keys, false);
      if (versions.every((version) => version?.modRevision === base)) return undefined;
      // Unless a renewal has caused the failure, another process has taken a Lease.
      if (this.#held?.revision === base) await this.#update();
    }
  };

  async #settledRevision(): Promise<bigint> {
    for (; ; await Bun.sleep(pollMs)) {
      await this.#updating;
      if (this.#held?.isSettled === true && this.#outage === undefined) return this.#held.revision;
      if (this.#outage !== undefined && performance.now() - this.#outage.sinceMs > outageMsMax)
        throw this.#outage.error;
      if (this.#losses > lossesMax)
        throw new Error(
          `another client keeps overwriting the Lease ${this.#keys.map(shown).join(" or ")}; stop that client first`,
        );
      await this.checkpoint();
    }
  }

  /** Never rejects. A missed renewal is safe, because every write checks the Leases. */
  #update(): Promise<void> {
    return (this.#updating ??= withinRate(() => this.#takeOrRenew())
      .then(
        () => void (this.#outage = undefined),
        (error: unknown) => void (this.#outage ??= { sinceMs: performance.now(), error }),
      )
      .finally(() => (this.#updating = undefined)));
  }

  async #takeOrRenew(): Promise<void> {
    const versions = await this.store.read(this.#keys, true);
    const records = await Promise.all(versions.map(async (one) => one && leaderRecordOf(one.value)));
    if (this.#held !== undefined && records.some((record) => record?.holder !== this.#holder)) {
      this.#held = undefined;
      this.#losses++;
    }
    const isHeldByOtherRun = records.some(
      (record) =>
        record !== undefined &&
        record.holder.startsWith(holderStart) &&
        record.holder !== this.#holder &&
        Date.now() - record.renewedAtMs < record.durationMs,
    );
    if (isHeldByOtherRun) return;
    const revision = await this.#write(this.#holder, versions);
    if (revision === undefined) return;
    const sinceMs = this.#held?.sinceMs ?? performance.now();
    this.#held = { revision, sinceMs, isSettled: performance.now() - sinceMs >= this.#durationMs };
  }

  #write(
    holder: string,
    versions: readonly (Pick<Current, "modRevision"> | undefined)[],
  ): ReturnType<Commit> {
    const writes = this.plan.leases.map(({ key, value }, at) => ({
      key: fromBinaryString(key),
      value: withHolder(value, holder, Date.now()),
      base: versions[at]?.modRevision ?? 0n,
    }));
    return this.store.commit(txnOf(writes));
  }

  /** Clears the holder, so that a new leader can start at once. */
  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    await this.#updating;
    if (this.#held === undefined) return;
    const modRevision = this.#held.revision;
    const versions = this.#keys.map(() => ({ modRevision }));
    // If this fails, the Leases expire. The outcome of the run is the same.
    await Promise.allSettled([this.#write("", versions)]);
  }
}
