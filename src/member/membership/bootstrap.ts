/**
 * Creates the first log entries of a new cluster, which add its initial members. For --force-new-cluster, creates the
 * entries that remove all other members.
 */
import { create, toBinary } from "@bufbuild/protobuf";
import { changed } from "../../consensus/configuration";
import { decodeConfigurationChange, encodeConfigurationChange } from "../../consensus/configuration-change";
import type { Configuration, ConfigurationChange, Entry, HardState } from "../../consensus/types";
import { type LogIndex, type MemberId, noMember, type Term } from "../../base/ids";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import { forcedContext } from "../../state/lineage";
import type { LogIdentity } from "../../storage/wal/types";
import { clusterIdOf, memberIdOf } from "./identity";

/** The term of the bootstrap entries, which add the initial members. Every elected leader has a higher term. */
export const foundingTerm = 1;

/** One of the members that bootstrap a new cluster (a founder). */
export interface InitialMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
  /**
   * True if the other initial members do not know this member's name, as with DNS discovery. The bootstrap entries then
   * omit the name, because they must be identical on all members. The member publishes its name later.
   */
  readonly isNameLocal?: boolean;
}

export interface Founding {
  readonly identity: LogIdentity;
  readonly members: readonly (InitialMember & { readonly id: MemberId })[];
  readonly first: { readonly entries: readonly Entry[]; readonly hardState: HardState };
}

/**
 * Bootstraps the member called `name`: returns its cluster and member ids, and the first entries of its log. Each entry
 * adds one initial member and is committed in term 1. As in etcd, all initial members create the same entries. Throws
 * if `name` is not in `initialCluster`.
 */
export function foundCluster(
  name: string,
  initialCluster: readonly InitialMember[],
  clusterToken: string,
): Founding {
  const members = initialCluster.map((member) => ({
    ...member,
    id: memberIdOf(member.peerUrls, clusterToken),
  }));
  const own = members.find((member) => member.name === name);
  if (own === undefined) {
    throw new Error(`--initial-cluster does not contain this member's name, ${JSON.stringify(name)}`);
  }
  return foundingOf(members, { clusterId: clusterIdOf(members.map(({ id }) => id)), memberId: own.id });
}

/**
 * Like {@link foundCluster}, but for members whose ids are already known. `term` is the term of the bootstrap entries.
 * The first leader will have a higher term.
 */
export function foundingOf(
  founders: Founding["members"],
  identity: LogIdentity,
  term: Term = foundingTerm,
): Founding {
  const members = founders.toSorted((a, b) => (a.id < b.id ? -1 : a.id > b.id ? 1 : 0));
  const entries = members.map((member, position): Entry => ({
    term: foundingTerm,
    index: position + 1,
    kind: "configuration",
    data: encodeConfigurationChange({
      type: "add-voter",
      memberId: member.id,
      context: toBinary(
        MemberSchema,
        create(MemberSchema, {
          ID: member.id,
          name: member.isNameLocal === true ? "" : member.name,
          peerURLs: [...member.peerUrls],
        }),
      ),
    }),
  }));
  return {
    members,
    identity,
    first: { entries, hardState: { term, vote: noMember, commit: entries.length } },
  };
}

/** The end of a log, as `standAlone` needs it. */
interface LogEnd {
  readonly hardState: HardState;
  readonly lastIndex: LogIndex;
  /** All entries that the state has not applied yet, whether committed or not. */
  readonly unapplied: Iterable<Entry>;
  /** The time of the forced recovery. */
  readonly atMs?: number;
}

/**
 * For --force-new-cluster: returns log entries that remove all members except `self`, and whether there were no
 * others. The caller appends these entries, which have a new term. This also commits all earlier entries. They must be
 * kept, because the old leader may have acknowledged them to clients. Returns "removed" if `self` is no longer a member.
 */
export function standAlone(
  self: MemberId,
  applied: Configuration,
  { hardState, lastIndex, unapplied, atMs }: LogEnd,
):
  | { readonly entries: readonly Entry[]; readonly hardState: HardState; readonly wasAlone: boolean }
  | "removed" {
  let configuration = applied;
  let hasUncommittedChange = false;
  for (const entry of unapplied) {
    if (entry.kind !== "configuration") continue;
    hasUncommittedChange = entry.index > hardState.commit;
    configuration = changed(configuration, decodeConfigurationChange(entry.data)) ?? configuration;
  }
  const changes: ConfigurationChange[] = [];
  const step = (type: ConfigurationChange["type"], memberId: MemberId): void => {
    const context = type === "remove" && atMs !== undefined ? forcedContext(atMs) : new Uint8Array(0);
    changes.push({ type, memberId, context });
  };
  const { voters, learners } = configuration;
  if (!voters.includes(self)) {
    if (!learners.includes(self)) return "removed";
    step("add-voter", self);
  }
  for (const id of [...voters, ...learners]) if (id !== self) step("remove", id);
  const wasAlone = changes.length === 0 && !hasUncommittedChange;
  // The state machine refuses this removal, but it still records the time and commits the earlier entries.
  if (changes.length === 0) step("remove", noMember);
  const term = hardState.term + 1;
  const entries = changes.map((change, position): Entry => ({
    term,
    index: lastIndex + 1 + position,
    kind: "configuration",
    data: encodeConfigurationChange(change),
  }));
  return { entries, wasAlone, hardState: { term, vote: self, commit: lastIndex + entries.length } };
}
