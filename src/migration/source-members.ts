/**
 * Compares the members of the source, because the copy and its verification may both read a corrupt one. It compares
 * pages of keys and snapshots: HashKV would stall etcd's writers, and differs between its versions.
 */
import { messageOf } from "../base/errors";
import { type ClusterId, hexId, type MemberId, type Revision } from "../base/ids";
import { isLoopbackUrl } from "../base/net/loopback";
import { type RequestOf, type ResponseOf, wasRefused } from "../client/grpc-client";
import { isSecure } from "../client/server-address";
import { keysAt } from "../storage/etcd-files/corruption";
import type { EtcdDatabase } from "../storage/etcd-files/database";
import { keyText } from "./losses";
import { callTimeoutMs } from "./cluster-reader";
import { Store } from "./store";

const probeTimeoutMs = 5_000;
const roundsMax = 3;

/** What the members must agree on, by its name in a message. */
type Facts = Map<string, unknown>;

const corrupt = (finding: string) =>
  new Error(`--from: the source is corrupt: ${finding}. Remove or replace the corrupt member first`);

/** Finds a URL at which each member answers, among the given endpoints and those that the voters advertise. */
async function reachableUrls(
  source: Store,
  clusterId: ClusterId,
  voters: ResponseOf<"memberList">["members"],
): Promise<Map<MemberId, string>> {
  const { client, signal } = source;
  const given = source.options.endpoints;
  // Credentials must not travel unencrypted, or go to a local server that merely has a member's loopback URL.
  const advertised = voters
    .flatMap(({ clientURLs }) => clientURLs)
    .filter(
      (url) => isSecure(url) === given.some(isSecure) && (!isLoopbackUrl(url) || given.some(isLoopbackUrl)),
    );
  const urls = new Map<MemberId, string>();
  await Promise.allSettled(
    Array.from(new Set(voters.length > 1 ? [...given, ...advertised] : given), async (url) => {
      const own = (await client.at(url).call("status", {}, { signal, timeoutMs: probeTimeoutMs })).header!;
      if (own.clusterId === clusterId) urls.set(own.memberId, url);
    }),
  );
  return urls;
}

/** Pass `compare` to {@link Store.keys}. Afterwards, `skipped` describes the members that were not compared in full. */
export async function memberComparisonOf(source: Store) {
  const { client, signal } = source;
  const { header, members } = await source.call("memberList", {});
  const nameOf = (id: MemberId): string => members.find(({ ID }) => ID === id)?.name || hexId(id);
  // A learner serves neither snapshots nor linearizable reads.
  const voters = members.filter(({ isLearner }) => !isLearner);
  const urls = await reachableUrls(source, header!.clusterId, voters);
  const skipped = voters.filter(({ ID }) => !urls.has(ID)).map(({ ID }) => `${nameOf(ID)} (unreachable)`);
  function skip(id: MemberId, error: unknown): [] {
    urls.delete(id);
    skipped.push(`${nameOf(id)} (${messageOf(error)})`);
    return [];
  }

  async function compare(request: RequestOf<"range">, page: ResponseOf<"range">): Promise<void> {
    const { memberId, revision } = page.header!;
    const differences = Array.from(urls, async ([id, url]) => {
      if (id === memberId) return [];
      const inRevision = `${nameOf(id)} in its revision`;
      try {
        const other = await client
          .at(url)
          .call("range", { ...request, revision }, { signal, timeoutMs: callTimeoutMs });
        const odd =
          page.kvs.find((kv, at) => !Bun.deepEquals(kv, other.kvs[at])) ?? other.kvs[page.kvs.length];
        if (odd !== undefined) return `${nameOf(id)} at key ${keyText(odd.key)}`;
        if (other.more !== page.more) return `${nameOf(id)} in its last keys`;
        // All these reads are linearizable, so a member that is behind has lost writes.
        return !page.more && (await source.revision()) < other.header!.revision ? inRevision : [];
      } catch (error) {
        return wasRefused(error, "futureRev") ? inRevision : skip(id, error);
      }
    });
    const found = (await Promise.all(differences)).flat();
    if (found.length > 0)
      throw corrupt(`member ${nameOf(memberId)} differs from ${found.join(", and from ")}`);
  }

  /** A member that fails is removed from `urls`, so the results are in the order of the remaining ones. */
  async function readEach(read: (member: Store) => Promise<Facts>): Promise<Facts[]> {
    const all: Facts[] = [];
    for (const [id, url] of urls) {
      using member = new Store(source.flag, { ...source.options, endpoints: [url] }, signal);
      try {
        all.push(await read(member));
      } catch (error) {
        skip(id, error);
      }
    }
    return all;
  }

  /** Clients make changes between the reads, so a difference counts only if the next round finds exactly the same. */
  async function compareFacts(read: (member: Store) => Promise<Facts>): Promise<void> {
    let doubts: Facts | undefined;
    for (let round = 0; urls.size > 1 && doubts?.size !== 0; round++) {
      if (round === roundsMax) return void skipped.push(`(${[...doubts!.keys()][0]} kept changing)`);
      const earlier = doubts;
      const all = await readEach(read);
      doubts = new Map();
      for (const name of earlier?.keys() ?? new Set(all.flatMap((facts) => [...facts.keys()]))) {
        const values = all.map((facts) => facts.get(name));
        const [first, ...odd] = [...urls.keys()].filter(
          (_, at) => at === 0 || !Bun.deepEquals(values[at], values[0]),
        );
        if (odd.length > 0) doubts.set(name, values);
        if (Bun.deepEquals(values, earlier?.get(name), true))
          throw corrupt(`member ${nameOf(first!)} differs from ${odd.map(nameOf).join(" and ")} in ${name}`);
      }
    }
  }

  async function compareRest(snapshotOf: (member: Store) => Promise<EtcdDatabase>): Promise<void> {
    await compareFacts(leaseFacts);
    const revision = await source.revision();
    let compacted = 0;
    await compareFacts(async (member) => {
      using snapshot = await snapshotOf(member);
      return snapshotFacts(snapshot, (compacted = Math.max(compacted, snapshot.compactedRevision)), revision);
    });
  }
  return { compare, compareRest, skipped };
}

const leaseFacts = async (member: Store): Promise<Facts> =>
  new Map(Array.from(await member.leaseIds(), (id) => [`lease ${id.toString(16)}`, true]));

/** Omits passwords, because each member of etcd 3.4 salts them itself, and an upgrade keeps those hashes. */
function snapshotFacts(snapshot: EtcdDatabase, first: Revision, last: Revision): Facts {
  let hash = Bun.hash.crc32(Uint32Array.from(keysAt(snapshot, first).hashes.values()).sort());
  for (const { main, record } of snapshot.rows())
    if (main > first && main <= last) hash = Bun.hash.crc32(record, hash);
  const { enabled, users, roles } = snapshot.auth();
  const facts: Facts = new Map().set("history", [first, hash]).set("authentication status", enabled);
  for (const user of users) facts.set(`user ${keyText(user.name)}`, new Set(user.roles));
  for (const role of roles) facts.set(`role ${keyText(role.name)}`, new Set(role.keyPermission));
  return facts;
}
