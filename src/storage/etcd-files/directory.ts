/** Reads the database, log and membership from the data directory of a stopped etcd. Never writes there. */
import { closeSync, existsSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fromBinary } from "@bufbuild/protobuf";
import { attempt } from "../../base/attempt";
import { crc32c } from "../../base/checksum";
import { isMajority } from "../../base/domain/majority";
import { hex16, hexId, type LogIndex, type MemberId } from "../../base/ids";
import {
  MembershipChange_Type as ChangeType,
  MembershipChangeSchema,
  RaftSnapshotSchema,
  SnapFileSchema,
} from "../../proto/gen/etcd/files_pb";
import { BadSnapshot } from "../bad-snapshot";
import { systemDisk } from "../disk";
import { libc } from "../libc";
import { EtcdDatabase, type EtcdMember, memberOf } from "./database";
import { entryTypes, type EtcdEntry, type EtcdLog, isBehind, readLog } from "./log";
import { askEtcd, segmentsIn } from "./log-records";

/** `LOCK_SH | LOCK_NB` for `flock`: takes a shared lock without waiting. */
const lockSharedAtOnce = 1 | 4;

/** A file in `member` folders that Keelson wrote. Their cluster id already depends on the data, so a takeover keeps it. */
export const finalClusterIdName = "keelson-cluster-id";

/** The cluster's membership after the log entry at `index`. */
interface Membership {
  readonly index: LogIndex;
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
  /** Whether the .snap file that it was read from has keys of the v2 API. */
  readonly hasV2Keys?: boolean;
}

export class EtcdDirectory {
  readonly database: EtcdDatabase;
  readonly log: EtcdLog;
  /** The log entries that etcd has not applied to its database. */
  readonly unapplied: readonly EtcdEntry[];
  /**
   * The first item is the latest membership that is known to be committed. Each later membership change in the log adds
   * one more item.
   */
  readonly memberships: readonly Membership[];
  /** What an import leaves behind. */
  readonly warning: string | undefined;
  readonly #members = new Map<MemberId, EtcdMember>();
  readonly #opened: DisposableStack;

  /**
   * Locks the database, so that etcd cannot start on the directory until this object is disposed.
   * @throws {BadSnapshot} when etcd is running, or when something is missing or damaged.
   */
  constructor(
    readonly path: string,
    walDirectory = join(path, "member", "wal"),
  ) {
    const snap = join(path, "member", "snap");
    const file = join(snap, "db");
    if (!existsSync(file)) throw new BadSnapshot(`${file} does not exist; specify etcd's --data-dir`);
    using opened = new DisposableStack();
    if (libc()?.flock(opened.adopt(openSync(file, "r"), closeSync), lockSharedAtOnce) !== 0) {
      throw new BadSnapshot(
        `etcd is running on ${path}; stop it, or migrate from the running cluster (keelson migrate --from)`,
      );
    }
    this.database = opened.use(new EtcdDatabase(file));
    const segments = segmentsIn(walDirectory);
    if (segments.length === 0) {
      throw new BadSnapshot(
        `etcd's write-ahead log is not in ${walDirectory}, and the database alone may be missing ` +
          "acknowledged writes; specify etcd's --wal-dir (--from-wal-dir of keelson migrate), or accept the " +
          `loss: keelson snapshot restore --skip-hash-check ${file}`,
      );
    }
    let base = membershipUpTo(snap, this.database.appliedIndex);
    const first = segments.findLastIndex(({ firstIndex }) => firstIndex <= base.index + 1);
    // `base.index` is the snapshot's index. If that entry is the last one before `segments[first]`, etcd may
    // have written its snapshot record into the preceding segment. Reading then starts one segment earlier.
    const start = first > 0 && segments[first]!.firstIndex > base.index ? first - 1 : Math.max(0, first);
    this.log = readLog(segments.slice(start), this.database.appliedIndex);
    const { snapshotIndex, last, commit } = this.log;
    if (snapshotIndex > this.database.appliedIndex) {
      // The log refers to a snapshot that is newer than the database. So etcd received a snapshot from the leader, but
      // stopped before renaming that file to `db`.
      const received = join(snap, `${hex16(BigInt(snapshotIndex))}.snap.db`);
      if (!existsSync(received))
        throw new BadSnapshot(`${file} is older than its write-ahead log; restore a snapshot`);
      this.database = opened.use(new EtcdDatabase(received));
      base = membershipUpTo(snap, this.database.appliedIndex);
    }
    const { appliedIndex } = this.database;
    this.unapplied = this.log.entries.filter(({ index }) => index > appliedIndex);
    const isWhole = commit <= last.index && this.unapplied.length === last.index - appliedIndex;
    if (!isWhole || segments[0]!.firstIndex > base.index + 1) {
      throw new BadSnapshot(
        `the log in ${walDirectory} is missing entries: it ends at ${last.index}, but the database is at ` +
          `${appliedIndex}; ${askEtcd}`,
      );
    }
    this.memberships = this.#changed(base, Math.max(commit, appliedIndex));
    if (base.hasV2Keys || this.log.hasV2Writes)
      this.warning =
        "etcd has stored keys through its v2 API. They are not migrated, and Keelson does not serve that API";
    this.#opened = opened.move();
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
  }

  /** All members, including those whose addition or removal is in the log but may not be committed. */
  get members(): EtcdMember[] {
    const ids = new Set(this.memberships.flatMap(({ voters, learners }) => [...voters, ...learners]));
    return Array.from(ids, (id) => this.#members.get(id) ?? { id, name: "", peerUrls: [] });
  }

  /** True if `etcdutl snapshot restore` created the directory, and no leader has appended to its log since. */
  get isFreshlyRestored(): boolean {
    const { last, snapshotIndex } = this.log;
    return last.term === 1 && last.index === snapshotIndex && last.index === this.members.length;
  }

  get hasFinalClusterId(): boolean {
    return existsSync(join(this.path, "member", finalClusterIdName));
  }

  /**
   * Replays the log's membership changes on top of `base`. The database's member list is used only to look up names and
   * URLs. It cannot say who is a member, because after a restore it may still list the old cluster's members.
   */
  #changed(base: Membership, commit: LogIndex): Membership[] {
    let memberships = [base];
    for (const member of this.database.members()) this.#members.set(member.id, member);
    for (const { index, type, data } of this.log.entries) {
      if (type === entryTypes.request) continue;
      if (type !== entryTypes.membership)
        throw new BadSnapshot(`entry ${index} in ${this.path} has an unknown type; ${askEtcd}`);
      const { type: change, memberId: id, context } = fromBinary(MembershipChangeSchema, data);
      if (context.length > 0 && !this.#members.has(id)) this.#members.set(id, memberOf(id, context));
      if (index <= base.index || change === ChangeType.UPDATE) continue;
      const { voters, learners } = memberships.at(-1)!;
      const after = (ids: readonly MemberId[], adds: ChangeType) => [
        ...ids.filter((other) => other !== id),
        ...(change === adds ? [id] : []),
      ];
      const next = {
        index,
        voters: after(voters, ChangeType.ADD_VOTER),
        learners: after(learners, ChangeType.ADD_LEARNER),
      };
      memberships = index <= commit ? [next] : [...memberships, next];
    }
    return memberships;
  }
}

/**
 * Picks the directory with the most up-to-date log. If the directories come from a majority of the cluster, that log
 * has every acknowledged write, by Raft's election rule.
 */
export function newestOf(directories: readonly EtcdDirectory[]): {
  readonly newest: EtcdDirectory;
  readonly isCertain: boolean;
} {
  const newest = directories.reduce((a, b) => (isBehind(a.log.last, b.log.last) ? b : a));
  const foreign = directories.find(({ log }) => log.clusterId !== newest.log.clusterId);
  if (foreign !== undefined) {
    const [a, b] = [foreign, newest].map(({ path, log }) => `${path} (${hexId(log.clusterId)})`);
    throw new BadSnapshot(`${a} and ${b} belong to different clusters`);
  }
  const present = new Set(directories.map(({ log }) => log.memberId));
  const isCovered = ({ voters }: Membership) =>
    isMajority(voters.filter((id) => present.has(id)).length, voters.length);
  return { newest, isCertain: newest.memberships.every(isCovered) };
}

/**
 * The membership in the newest .snap file at or before `appliedIndex`. Empty if there is none: the log then still has
 * all membership changes.
 */
function membershipUpTo(directory: string, appliedIndex: LogIndex): Membership {
  const names = systemDisk()
    .list(directory)
    .filter((name) => /^[0-9a-f]{16}-[0-9a-f]{16}\.snap$/.test(name));
  for (const name of names.sort().toReversed()) {
    const found = membershipIn(readFileSync(join(directory, name)));
    if (found !== undefined && found.index <= appliedIndex) return found;
  }
  return { index: 0, voters: [], learners: [] };
}

/** Parses the membership in a .snap file. Undefined for a damaged file, which etcd skips too. */
function membershipIn(file: Uint8Array): Membership | undefined {
  return attempt(() => {
    const { crc, data } = fromBinary(SnapFileSchema, file);
    const { metadata } = fromBinary(RaftSnapshotSchema, data);
    if (crc !== crc32c(data) || metadata?.members === undefined) return undefined;
    const hasV2Keys = Buffer.from(data).includes('"Path":"/1/');
    return { ...metadata.members, index: Number(metadata.index), hasV2Keys };
  });
}
