/**
 * A migration target that is written through etcd's API. Such a target assigns revision numbers itself. They match
 * the source's only if the target was restored from a snapshot of the source, and each later revision is replayed
 * as one request.
 */
import { randomInt } from "node:crypto";
import { compareBytes, toBinaryString } from "../base/bytes";
import { wasRefused } from "../client/grpc-client";
import type { ClusterId, LeaseId, Revision } from "../base/ids";
import { leaseTtlSecondsMax } from "../base/limits";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import type { AuthContents } from "../state/auth/auth-table";
import { replaceUsers } from "./etcd-users";
import { type Changes, readHistory } from "./follower";
import { LeaseKeeper } from "./lease-keeper";
import { markedValues, markId, type MarkKind, unfinishedMarkOf } from "./marks";
import { type LeaseTtls, ttlsOf } from "./source";
import { answerOf, ignoring, inParallel } from "./cluster-reader";
import { isTooLarge, type Store } from "./store";
import { changedAfterChecks, type Display, Superseded, type Target } from "./target";

/** Limits for one transaction, chosen to fit etcd's default --max-txn-ops and --max-request-bytes. */
const txnOpsMax = 128;
const txnBytesMax = 1024 ** 2;
const txnsAtOnce = 8;

export class EtcdTarget implements Target {
  revision: Revision;
  isExact: boolean;
  #checkedRevision: Revision = 0;
  #hasCopied = false;
  /**
   * True while each revision of the source is replayed as one request. Even if the numbers differ, this keeps the
   * target's revision from falling behind the source's.
   */
  #replaysEach: boolean;
  readonly #leases: LeaseKeeper;
  #marks = new Set<LeaseId>();
  readonly #run = randomInt(2 ** 40);
  /** The target's revision at the last check plus this run's writes since, and the failed calls until that check. */
  #expected = { revision: Infinity, failedCalls: 0 };

  /**
   * If the target began as a copy of the source (as after a restore), `commonRevision` is a revision at which both had
   * the same keys. Leases may have expired on the target since.
   */
  constructor(
    readonly store: Store,
    readonly source: Store,
    readonly sourceId: ClusterId,
    commonRevision: Revision | undefined,
    readonly display: Display,
  ) {
    this.revision = commonRevision ?? 0;
    this.isExact = commonRevision !== undefined;
    this.#replaysEach = this.isExact;
    this.#leases = new LeaseKeeper(store);
  }

  [Symbol.dispose](): void {
    this.#leases[Symbol.dispose]();
  }

  /** Marks the target before anything else is written. `checked` is the revision at which its keys were examined. */
  async open(checked: Revision): Promise<this> {
    const { store } = this;
    this.#checkedRevision = checked;
    await this.#requireUnchanged();
    this.#marks = await store.marks();
    await this.#mark("run", this.#run);
    await this.#mark("copying", ...(this.isExact ? [] : [checked]));
    await this.#mark("copied", ...(this.isExact ? [this.revision] : []));
    if (markedValues(this.#marks, "source").length === 0)
      await this.#mark("auth", await store.authRevision());
    await this.grant(new Map([[unfinishedMarkOf(this.sourceId), BigInt(leaseTtlSecondsMax)]]));
    await this.#mark("source", this.sourceId);
    return this;
  }

  /** Deletes are allowed, because leases expire until {@link begin}. */
  async #requireUnchanged(): Promise<void> {
    const { store } = this;
    let hasPut = false;
    const visit = ({ version }: KeyValue) => (hasPut ||= version > 0n);
    if (!(await readHistory(store, this.#checkedRevision, await store.revision(), visit)) || hasPut)
      throw new Error(changedAfterChecks);
  }

  async isSuperseded(): Promise<boolean> {
    return (await this.store.call("leaseTimeToLive", { ID: markId("run", this.#run) })).TTL < 0n;
  }

  async requireCurrent(): Promise<void> {
    if (await this.isSuperseded()) throw new Superseded();
  }

  /** etcd cannot reject its other clients, so each batch first counts the revisions. A failed call may have added one. */
  async #requireOnlyWriter(): Promise<void> {
    const [revision] = await Promise.all([this.store.revision(), this.requireCurrent()]);
    const { failedCalls } = this.store;
    if (revision > this.#expected.revision + failedCalls - this.#expected.failedCalls)
      throw new Error(changedAfterChecks);
    this.#expected = { revision, failedCalls };
  }

  /** Replaces the marks of one kind. */
  async #mark(kind: MarkKind, ...values: readonly (number | bigint)[]): Promise<void> {
    const wanted = new Map(values.map((value) => [markId(kind, value), BigInt(leaseTtlSecondsMax)]));
    const outdated = new Set(markedValues(this.#marks, kind).map((value) => markId(kind, value))).difference(
      wanted,
    );
    await this.grant(wanted);
    for (const id of outdated) await this.#leases.revoke(id);
    this.#marks = this.#marks.difference(outdated).union(wanted);
  }

  async begin(): Promise<void> {
    await this.grant(await ttlsOf(this.store, await this.store.leaseIds()));
    await this.#leases.renewOrForget();
  }

  /** Copies the source's current keys. Only differences are written, so a rerun resumes an interrupted copy. */
  async copy(): Promise<void> {
    const isFirst = !this.#hasCopied;
    this.#hasCopied = true;
    await this.#requireOnlyWriter();
    if (isFirst) await this.#requireUnchanged();
    if (this.isExact && isFirst) {
      // `begin` has stopped leases from expiring. Keys that were lost before that are written again.
      if ((await this.store.revision()) === this.revision) return;
      this.#loseRevisions("leases have expired on the target");
      this.#replaysEach = true;
      return this.#copyKeysAt(this.revision);
    }
    this.#loseRevisions("the source has compacted revisions that are missing on the target");
    return this.#copyKeysAt(await this.source.revision());
  }

  async #copyKeysAt(revision: Revision): Promise<void> {
    const total = await this.source.count();
    await this.#mark("copied", ...markedValues(this.#marks, "copied"), revision);
    await this.display.during(
      "copying the keys",
      async (progress) => {
        const changes: KeyValue[] = [];
        let [done, bytes] = [0, 0];
        const write = async () => {
          const unknown = new Set(
            changes.map(({ lease }) => lease).filter((id) => id !== 0n && !this.#leases.has(id)),
          );
          await this.grant(await ttlsOf(this.source, unknown));
          await this.#requireOnlyWriter();
          await this.#write(changes.splice(0));
          bytes = 0;
          progress(Math.min(done, total), total);
        };
        for await (const change of differences(
          this.source.keys(revision),
          this.store.keys(await this.store.revision()),
          () => done++,
        )) {
          changes.push(change);
          bytes += change.key.length + change.value.length;
          if (changes.length >= 4 * txnsAtOnce * txnOpsMax || bytes >= txnsAtOnce * txnBytesMax)
            await write();
        }
        await write();
      },
      "keys",
    );
    await this.#mark("copying");
    await this.#mark("copied", (this.revision = revision));
  }

  async apply(revisions: readonly Changes[]): Promise<void> {
    const last = Number(revisions.at(-1)![0]!.modRevision);
    await this.#requireOnlyWriter();
    await this.#mark("copied", this.revision, last);
    let at = 0;
    while (this.#replaysEach && at < revisions.length) {
      const changes = revisions[at]!;
      const { modRevision } = changes[0]!;
      const written = await this.#writeAsOne(changes);
      if (written === modRevision || (!this.isExact && written !== undefined)) at++;
      else this.#loseRevisions(`revision ${modRevision} could not be replayed exactly`);
    }
    const newest = new Map(
      revisions
        .slice(at)
        .flat()
        .map((change) => [toBinaryString(change.key), change]),
    );
    await this.#write(newest.values());
    await this.#mark("copied", (this.revision = last));
  }

  grant(leases: LeaseTtls): Promise<void> {
    return this.#leases.grant(leases);
  }

  async keepLeases(ids: ReadonlySet<LeaseId>): Promise<void> {
    await inParallel((await this.store.leaseIds()).difference(ids), 32, async (id) => {
      // A lease that the keeper does not know was granted by a client of the target.
      if (
        id !== unfinishedMarkOf(this.sourceId) &&
        this.#leases.has(id) &&
        (await this.#keysOf(id)).length === 0
      )
        await this.#leases.revoke(id);
    });
  }

  async replaceAuth(auth: AuthContents): Promise<void> {
    await this.requireCurrent();
    await this.#mark("users", 0);
    await replaceUsers(this.store, auth);
    await this.#mark("auth", await this.store.authRevision());
  }

  async compact(revision: Revision): Promise<void> {
    const own = this.isExact ? revision : await this.store.revision();
    await this.store.call("compact", { revision: BigInt(own) }).catch(ignoring("compacted"));
  }

  async finish(): Promise<void> {
    await this.#requireOnlyWriter();
    await this.#leases.renewAll();
    await this.#leases.revoke(unfinishedMarkOf(this.sourceId));
    await Promise.all((["copied", "auth", "users", "run"] as const).map((kind) => this.#mark(kind)));
  }

  #loseRevisions(reason: string): void {
    if (this.isExact) this.display.say(`${reason}: the target assigns new revisions from now on`);
    this.isExact = false;
    this.#replaysEach = false;
  }

  async #keysOf(ID: LeaseId): Promise<Uint8Array[]> {
    return (await this.store.call("leaseTimeToLive", { ID, keys: true })).keys;
  }

  /**
   * Replays a source revision as one request, and returns the target's new revision. Returns undefined if the
   * changes cannot be made in one request.
   */
  async #writeAsOne(changes: Changes): Promise<bigint | undefined> {
    if (changes.length > txnOpsMax && changes.every(({ version }) => version === 0n))
      return this.#deleteAsOne(changes);
    return this.#txn(changes).catch((error: unknown) => {
      if (isTooLarge(error) || wasRefused(answerOf(error), "tooManyOps", "duplicateKey")) return undefined;
      throw error;
    });
  }

  /**
   * Handles a revision whose deletes do not fit into one transaction. Tries to replay them as one range delete, or
   * else as one lease revocation.
   */
  async #deleteAsOne(changes: Changes): Promise<bigint | undefined> {
    const { store } = this;
    if (changes.some(({ key }, at) => at > 0 && compareBytes(changes[at - 1]!.key, key) >= 0))
      return undefined;
    this.#expected.revision++;
    const range = { key: changes[0]!.key, rangeEnd: Buffer.concat([changes.at(-1)!.key, Uint8Array.of(0)]) };
    const { count, kvs } = await store.call("range", { ...range, limit: 1n });
    if (count === BigInt(changes.length)) return (await store.call("deleteRange", range)).header!.revision;
    const lease = kvs[0]?.lease ?? 0n;
    const attached = new Set((await this.#keysOf(lease)).map(toBinaryString));
    if (attached.size !== changes.length || !changes.every(({ key }) => attached.has(toBinaryString(key))))
      return undefined;
    await this.#leases.revoke(lease);
    // Grant the lease again, because revisions that are still to be applied may reuse its id.
    await this.grant(await ttlsOf(this.source, [lease]));
    return BigInt(await store.revision());
  }

  /** Writes `changes` to the target in no fixed order. So each key must occur only once. */
  #write(changes: Iterable<KeyValue>): Promise<void> {
    const txns: KeyValue[][] = [];
    let bytes = Infinity;
    for (const change of changes) {
      const changeBytes = change.key.length + change.value.length;
      if (bytes + changeBytes > txnBytesMax || txns.at(-1)!.length === txnOpsMax) {
        txns.push([]);
        bytes = 0;
      }
      txns.at(-1)!.push(change);
      bytes += changeBytes;
    }
    // The target may have lower limits than the default ones.
    const send = (txn: Changes): Promise<unknown> =>
      this.#txn(txn).catch(async (error: unknown) => {
        if (txn.length === 1 || !(isTooLarge(error) || wasRefused(answerOf(error), "tooManyOps")))
          throw error;
        await send(txn.slice(0, txn.length >> 1));
        await send(txn.slice(txn.length >> 1));
      });
    return inParallel(txns, txnsAtOnce, send);
  }

  async #txn(changes: Changes): Promise<bigint> {
    const success = changes.map(({ key, value, lease, version }) => ({
      request:
        version === 0n
          ? ({ case: "requestDeleteRange", value: { key } } as const)
          : ({ case: "requestPut", value: { key, value, lease } } as const),
    }));
    this.#expected.revision++;
    const { request } = success[0]!;
    // Do not wrap a single put in a transaction: the extra bytes could push it over the request size limit.
    const isOnePut = success.length === 1 && request.case === "requestPut";
    const { header } = await (isOnePut
      ? this.store.call("put", request.value)
      : this.store.call("txn", { success }));
    return header!.revision;
  }
}

/** The puts and deletes that turn `present` into `wanted`. Both are in key order. */
export async function* differences(
  wanted: AsyncIterable<KeyValue>,
  present: AsyncIterator<KeyValue, undefined>,
  seen = () => {},
): AsyncGenerator<KeyValue, void> {
  const next = async () => (await present.next()).value;
  const deleted = (kv: KeyValue): KeyValue => ({ ...kv, version: 0n, lease: 0n });
  let own = await next();
  for await (const kv of wanted) {
    for (; own !== undefined && compareBytes(own.key, kv.key) < 0; own = await next()) yield deleted(own);
    seen();
    if (own === undefined || compareBytes(own.key, kv.key) > 0) yield kv;
    else {
      if (own.lease !== kv.lease || compareBytes(own.value, kv.value) !== 0) yield kv;
      own = await next();
    }
  }
  for (; own !== undefined; own = await next()) yield deleted(own);
}
