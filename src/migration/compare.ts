/**
 * Compares source and target: all data once, at a fixed revision, and from then on only the later changes. So the
 * comparison at the cut-over does not depend on the size of the store.
 */
import { messageOf } from "../base/errors";
import type { Revision } from "../base/ids";
import { hashOfChanges } from "./hash-changes";
import { hashOfSnapshot } from "./hash-snapshot";
import { type Member, sleep } from "./ports";
import { allKeys, callTimeoutMs, hashTimeoutMs, ignoring, isTransient } from "./cluster-reader";
import type { Store } from "./store";
import type { Display, SourceSnapshot, Target } from "./target";

/** "hashkv": etcd's HashKV, which includes history. "keys": the SHA-256 that `hashOfKeys` computes. */
export type Comparison = "hashkv" | "keys";

/** Thrown when source and target differ. */
export class HashesDiffer extends Error {
  override readonly name = "HashesDiffer";
}

function mismatch(revision: Revision, where: string, own: unknown, wanted: unknown): HashesDiffer {
  return new HashesDiffer(
    `the hashes differ at revision ${revision}: ${String(wanted)} at the source, ${String(own)} at ${where}. Do not use the ` +
      "target. Migrate again to a new target, and make sure that no other client writes to it",
  );
}

/** Computes one SHA-256 over all keys, with their values and leases. `withRevisions` also includes their revisions. */
export async function hashOfKeys(
  store: Store,
  revision: Revision,
  withRevisions: boolean,
  seen: (keys: number) => void = () => {},
): Promise<string> {
  const hash = new Bun.CryptoHasher("sha256");
  let keys = 0;
  for await (const { key, value, lease, createRevision, modRevision, version } of store.keys(revision)) {
    if (withRevisions) hash.update(`${createRevision} ${modRevision} ${version} `);
    hash.update(`${key.length} ${value.length} ${lease} `).update(key).update(value);
    if (++keys % 1_000 === 0) seen(keys);
  }
  return hash.digest("hex");
}

/** Returns undefined if the store has moved on and can no longer hash `revision`. */
async function hashKvAt(store: Store, revision: Revision) {
  // For the compacted revision, etcd returns an error or the hash from before the compaction. Only a request for the
  // current revision avoids that.
  const asked = (await store.canRead(revision - 1)) ? BigInt(revision) : 0n;
  const answer = await store.call("hashKV", { revision: asked }, hashTimeoutMs);
  if (asked === 0n && Number(answer.header!.revision) !== revision) return undefined;
  return { hash: answer.hash, compactedRevision: Math.max(0, Number(answer.compactRevision)) };
}

/** The source at `revision` is known to equal the target at `ownRevision`. */
interface Proof {
  readonly comparison: Comparison;
  readonly revision: Revision;
  readonly ownRevision: Revision;
  /** The hash of all data at `revision`, if the source itself has provided it. */
  readonly hash: string | undefined;
  /** Where the history in a HashKV starts. */
  readonly compactedRevision?: Revision;
  /** True if the initial copy was verified against a snapshot instead of the source's HashKV. */
  readonly isFromSnapshot?: boolean;
  /** The members of the target for which this holds. Empty if the keys were read from any member. */
  readonly members: readonly string[];
}

/** How long to wait for a member that was unreachable before. */
const probeTimeoutMs = 1_000;

/** No revision may be applied to the target while a method runs. */
export class Comparer {
  #proof: Proof | undefined;
  readonly #unreachable = new Set<string>();

  constructor(
    private readonly source: Store,
    private readonly store: Store,
    private readonly target: Target,
    private readonly display: Display,
  ) {}

  /**
   * Compares up to the target's revision. Rejects with {@link HashesDiffer} if there is a difference. Returns undefined
   * if the source has moved on and can no longer hash that revision.
   */
  async compare(): Promise<Comparison | undefined> {
    await this.compareChanges();
    this.#proof ??= await this.#compareAll().catch(ignoring("compacted", "futureRev"));
    return this.#proof?.comparison;
  }

  /** Compares the target with the snapshot that it was filled from. On a mismatch, {@link compare} uses the source's HashKV. */
  async compareSnapshot(snapshot: SourceSnapshot): Promise<void> {
    const { source, display } = this;
    const { revision } = this.target;
    const { bolt } = snapshot;
    const before = bolt.readBytes;
    const wanted = await display.during(`comparing the snapshot at revision ${revision}`, (progress) =>
      hashOfSnapshot(snapshot, () => {
        progress((bolt.readBytes - before) / 2, bolt.bytes);
        return sleep(source.clock, 0, source.signal);
      }),
    );
    this.#unreachable.clear();
    const hashes = await this.#hashesOfMembers();
    if (hashes.length === 0 || hashes.some(({ hash }) => hash !== wanted.hash)) return;
    // The copy and the hash use the same snapshot reader. The source's key count detects keys that it skipped.
    if ((await source.count(revision)) !== wanted.keys) return;
    const members = hashes.map(({ endpoint }) => endpoint);
    this.#proof = {
      comparison: "hashkv",
      revision,
      ownRevision: revision,
      members,
      hash: undefined,
      compactedRevision: snapshot.compactedRevision,
      isFromSnapshot: true,
    };
  }

  /** Makes the next {@link compare} start over. */
  forget(): void {
    this.#proof = undefined;
  }

  /** Starts over if a member that was skipped is reachable again. */
  async includeReturnedMembers(): Promise<void> {
    for (const endpoint of this.#unreachable)
      if (await this.#askMember(endpoint, async () => true, probeTimeoutMs)) this.forget();
  }

  /** Extends the proof to the target's revision. In any doubt it is dropped, so that a full comparison decides. */
  async compareChanges(): Promise<void> {
    const { source, store, target } = this;
    const proof = this.#proof;
    if (proof === undefined) return;
    const [{ revision }, ownRevision] = [target, await this.#ownRevision()];
    if (revision === proof.revision && ownRevision === proof.ownRevision) return;
    this.forget();
    const isExact = proof.comparison === "hashkv" || this.#isStandby;
    if (isExact && !(target.isExact && ownRevision === revision)) return;
    const ownHash = (client: Member) => hashOfChanges(store, client, proof.ownRevision, ownRevision, isExact);
    const [wanted, ...hashes] = await Promise.all([
      hashOfChanges(source, source.client, proof.revision, revision, isExact),
      ...(proof.members.length > 0
        ? proof.members.map((endpoint) => this.#askMember(endpoint, ownHash))
        : [ownHash(store.client)]),
    ]);
    const members = proof.members.filter((endpoint) => !this.#unreachable.has(endpoint));
    const equal = hashes.filter((hash) => hash !== undefined && hash === wanted).length;
    // An older etcd's watch omits the deletes of a compacted revision.
    if (equal >= Math.max(1, members.length) && (await source.canRead(proof.revision)))
      this.#proof = { ...proof, revision, ownRevision, members, hash: undefined };
  }

  /**
   * The hash of all data as of the last comparison, when the target was compacted to `copiedCompaction`. This may read
   * a whole store, and clients may use both clusters meanwhile. Returns undefined if neither can provide the hash, and
   * rejects with {@link HashesDiffer} if they provide different ones.
   */
  async lastHash(copiedCompaction: Revision): Promise<string | undefined> {
    const { source, store, display } = this;
    const proof = this.#proof!;
    const byKeys = proof.comparison === "keys";
    const compactedRevision = Math.max(copiedCompaction, proof.compactedRevision ?? 0);
    if (proof.hash !== undefined && (byKeys || proof.compactedRevision === compactedRevision))
      return proof.hash;
    const hashAt = async (side: Store, revision: Revision) => {
      if (byKeys) return hashOfKeys(side, revision, this.#isStandby);
      // An etcd member applies no writes while it hashes, and the target is in use by now.
      if (side === store && (await store.callIfKnown("moveIn", {})) === undefined) return undefined;
      const answer = await hashKvAt(side, revision);
      return answer?.compactedRevision === compactedRevision ? String(answer.hash) : undefined;
    };
    display.say(
      `hashing revision ${proof.revision} as a final check; keep the source running until it completes`,
    );
    let reason = "the history was compacted after the cut-over";
    const failed = (error: unknown) => void (reason = messageOf(error));
    const fromSource = hashAt(source, proof.revision).catch(failed);
    const isEnough = !proof.isFromSnapshot && (await fromSource) !== undefined;
    const own = await (isEnough ? fromSource : hashAt(store, proof.ownRevision).catch(failed));
    const wanted = await fromSource;
    const hash = own ?? wanted;
    if (wanted !== undefined && wanted !== hash) {
      if ((await source.count(proof.revision).catch(failed)) !== 0)
        throw new HashesDiffer(
          `the hashes differ at revision ${proof.revision}: ${wanted} at the source, ${own} at the target. Stop the ` +
            "clients and keep both clusters: writes after the cut-over exist only on the target",
        );
      reason = "the source has no keys, so its hash is unreliable during compaction";
    }
    if (hash === undefined)
      display.say(`warning: the migration succeeded, but its result has no hash: ${reason}`);
    else if (proof.isFromSnapshot && wanted !== own)
      display.say(
        `warning: the target matches the source's snapshot and later writes, but the final check was skipped: ${reason}`,
      );
    return hash;
  }

  /** A standby is compacted on its own schedule, so its HashKV differs. Its keys are compared with their revisions. */
  get #isStandby(): boolean {
    return this.target.standby !== undefined;
  }

  /** A standby may have advanced past the revision that is being compared. */
  async #ownRevision(): Promise<Revision> {
    return this.#isStandby ? this.target.revision : this.store.revision();
  }

  async #compareAll(): Promise<Proof | undefined> {
    const { source, target, display } = this;
    const { revision } = target;
    this.#unreachable.clear();
    if (target.isExact && !this.#isStandby) {
      display.say(`comparing hashkv at revision ${revision}`);
      const wanted = await hashKvAt(source, revision);
      if (wanted === undefined) return undefined;
      const proof = await this.#compareHashKv(revision, wanted.hash, wanted.compactedRevision);
      if (proof !== undefined) return proof;
    }
    return this.#compareKeys(revision);
  }

  /** Returns undefined if no member of the target has a hash that can be compared with the source's. */
  async #compareHashKv(
    revision: Revision,
    hash: number,
    compactedRevision: Revision,
  ): Promise<Proof | undefined> {
    if (compactedRevision > 0) await this.target.compact(compactedRevision);
    // Skips target members that have compacted further than the source, because their HashKV covers less history.
    const hashes = (await this.#hashesOfMembers()).filter((own) => own.compactRevision <= compactedRevision);
    if (hashes.length === 0) return undefined;
    const other = hashes.find((own) => own.hash !== hash);
    if (other !== undefined) throw mismatch(revision, other.endpoint, other.hash, hash);
    const members = hashes.map(({ endpoint }) => endpoint);
    return {
      comparison: "hashkv",
      revision,
      ownRevision: revision,
      members,
      hash: String(hash),
      compactedRevision,
    };
  }

  async #compareKeys(revision: Revision): Promise<Proof> {
    const { source, store, display } = this;
    const [total, ownRevision] = [await store.count(), await this.#ownRevision()];
    const [hash, own] = await display.during(
      `comparing keys, values and leases at revision ${revision}`,
      (progress) =>
        Promise.all([
          hashOfKeys(source, revision, this.#isStandby),
          hashOfKeys(store, ownRevision, this.#isStandby, (done) => progress(done, total)),
        ]),
      "keys",
    );
    if (own !== hash) throw mismatch(revision, "the target", own, hash);
    return { comparison: "keys", hash, revision, ownRevision, members: [] };
  }

  async #hashesOfMembers() {
    const { signal, options } = this.store;
    const hashes = options.endpoints.map((endpoint) =>
      this.#askMember(endpoint, async (member) => ({
        endpoint,
        ...(await member.call("hashKV", {}, { signal, timeoutMs: hashTimeoutMs })),
      })),
    );
    return (await Promise.all(hashes)).filter((own) => own !== undefined);
  }

  /** Returns undefined if the member is unreachable. */
  async #askMember<Answer>(
    endpoint: string,
    ask: (member: Member) => Promise<Answer>,
    timeoutMs = callTimeoutMs,
  ): Promise<Answer | undefined> {
    const { store } = this;
    const member = store.client.at(endpoint);
    try {
      // A linearizable read makes the member catch up, and renews an expired token.
      await member.call("range", { key: allKeys.key, countOnly: true }, { signal: store.signal, timeoutMs });
      return await ask(member);
    } catch (error) {
      if (!isTransient(error)) throw store.failure(error);
      if (!this.#unreachable.has(endpoint))
        this.display.say(`${endpoint} is unreachable, and was not compared`);
      this.#unreachable.add(endpoint);
      return undefined;
    }
  }
}
