/** Applies a request to add, remove or replace a member by name to the record. Repeating a request changes nothing. */
import type { ManagedRecord } from "../../state/managed-record";
import { awaitedNames, type Facts, isExcluded, placesOf, surplusOf, type Update, votersOf } from "./facts";
import { clusterSizeMax, type NamedChange, type Waiting } from "./protocol";
import { shrinkingIfNeeded } from "./resize";

/** The record has a limited size, so the oldest names are forgotten. */
const excludedMax = 100;

type Membership = Pick<Facts, "record" | "members">;
type ChangeFacts = Membership & Pick<Facts, "isConnected" | "quorumProblem">;

/** The names that hold or are promised a place, without those that are being removed. */
export function intendedNames(facts: Membership): string[] {
  const names = placesOf(facts).map(({ name }) => name);
  return [...names.filter((name) => !isExcluded(facts.record, name)), ...awaitedNames(facts)];
}

/** Returns the next record, or why the change is refused. */
export function decideChange(change: NamedChange, facts: ChangeFacts): Update | Waiting {
  const { record, members } = facts;
  const { add, remove } = change;
  if (isRecorded(change, facts)) return { record };
  const refusal = conflictOf(change, facts) ?? quorumLoss(change, facts);
  if (refusal !== undefined) return refusal;
  // Under the same name, a replacement is a repair, which starts when the empty member asks for it.
  if (add === remove) return { record };
  // A working member keeps its vote until its replacement has one. A member that is down only raises the quorum.
  const staysForNow =
    add !== undefined && votersOf(facts).some(({ ID, name }) => name === remove && facts.isConnected(ID));
  let next = remove === undefined || staysForNow ? record : without(remove, facts);
  if (add !== undefined) {
    next = withMember(add, staysForNow ? remove : undefined, { record: next, members });
    if (remove !== undefined)
      next = { ...next, size: Math.max(next.size, record.size + Number(staysForNow)) };
  }
  if (next.size > Math.max(record.size, clusterSizeMax))
    return { reason: "no-place", message: `the limit is ${clusterSizeMax} members; remove one first` };
  const reason =
    add !== undefined && remove !== undefined
      ? `it replaces ${remove}`
      : `the intended size becomes ${next.size}`;
  return {
    record: shrinkingIfNeeded({ record: next, members }),
    step: {
      kind: add === undefined ? "removal-requested" : "addition-requested",
      member: (add ?? remove)!,
      reason,
    },
  };
}

/** Ends an addition whose member has become a voter. The removal of the member that it replaces starts then. */
export function completedAddition(facts: Membership): Update | undefined {
  const { record, members } = facts;
  const voters = placesOf(facts).flatMap(({ name, join }) => (join === undefined ? name : []));
  // An excluded name can also return through etcd's MemberAdd.
  if (!record.isShrinking && voters.some((name) => isExcluded(record, name)))
    return { record: { ...record, excluded: record.excluded!.filter((name) => !voters.includes(name)) } };
  const done = record.expected?.find(({ name }) => voters.includes(name));
  if (done === undefined) return undefined;
  const next = { ...record, expected: record.expected!.filter((one) => one !== done) };
  if (done.replaces === undefined) return { record: next };
  return {
    record: shrinkingIfNeeded({ record: without(done.replaces, { record: next, members }), members }),
    step: { kind: "removal-requested", member: done.replaces, reason: `${done.name} replaces it` },
  };
}

function isRecorded({ add, remove }: NamedChange, facts: Membership): boolean {
  const { record } = facts;
  const isLeaving =
    surplusOf(facts).some(({ name }) => name === add) ||
    (remove === undefined && (record.expected ?? []).some(({ replaces }) => replaces === add));
  if (add !== undefined && (isLeaving || !intendedNames(facts).includes(add))) return false;
  if (remove === undefined || isExcluded(record, remove)) return true;
  return (record.expected ?? []).some(({ name, replaces }) => name === add && replaces === remove);
}

function conflictOf({ add, remove }: NamedChange, facts: Membership): Waiting | undefined {
  const { record } = facts;
  if (surplusOf(facts).some(({ name }) => !isExcluded(record, name))) {
    const message = `scaling to ${record.size} is in progress; wait for it, or scale back to the previous size`;
    return { reason: "busy", message };
  }
  if (remove === undefined) return undefined;
  const names = intendedNames(facts);
  const { length } = names.filter((name) => name === remove);
  // A repair does not readmit an excluded name.
  const isFormer = hasLeftPlace(remove, facts) && !(add === remove && isExcluded(record, remove));
  if (length === 0 && !isFormer)
    return {
      reason: "configuration",
      message: `no member is named ${remove}; specify one of ${names.join(", ")}`,
    };
  if (length > 1)
    return {
      reason: "duplicate",
      message: `several members are named ${remove}; set a unique --name on each`,
    };
  if (add === undefined || add === remove) return undefined;
  if (names.includes(add))
    return { reason: "duplicate", message: `${add} is already a member; choose another name` };
  const pending = record.expected?.find(({ name, replaces }) => name === remove || replaces === remove)?.name;
  if (pending === undefined) return undefined;
  return { reason: "busy", message: `${pending} is still being added; wait for it, or remove it first` };
}

/** Whether a member was removed by etcd's API or a forced recovery, which keep its place free for its return. */
function hasLeftPlace(name: string, facts: Membership): boolean {
  const { addresses = [], departed, size } = facts.record;
  const wasMember = addresses.some((one) => one.name === name) && !departed.includes(name);
  return wasMember && intendedNames(facts).length < size;
}

function quorumLoss({ add, remove }: NamedChange, facts: ChangeFacts): Waiting | undefined {
  const voters = votersOf(facts).filter(({ name }) => !isExcluded(facts.record, name));
  const old = voters.find(({ name }) => name === remove);
  if (old === undefined || (add !== undefined && add !== remove && facts.isConnected(old.ID)))
    return undefined;
  const rest = voters.filter((voter) => voter !== old);
  // A member that is stopped for a repair counts for the quorum until its removal is committed.
  const problem = facts.quorumProblem(rest, (add === remove ? voters : rest).length);
  if (problem === undefined) return undefined;
  const down = rest.flatMap(({ ID, name }) => (facts.isConnected(ID) ? [] : name));
  const fix =
    down.length > 0
      ? `; start or remove ${down.join(", ")} first, or fix the network`
      : voters.length <= (add === remove ? 2 : 1)
        ? "; add another member first"
        : `, because ${problem}; fix that first`;
  return { reason: "no-quorum", message: `the cluster would lose quorum without ${remove}${fix}` };
}

/** A new request for `name` overrides the pending ones. Its replacement becomes a plain addition. */
function expectedBesides(name: string, record: ManagedRecord) {
  return (record.expected ?? [])
    .filter((one) => one.name !== name)
    .map((one) => (one.replaces === name ? { name: one.name } : one));
}

function without(name: string, { record, members }: Membership): ManagedRecord {
  const expected = expectedBesides(name, record);
  const excluded = [...new Set([...(record.excluded ?? []), name])].slice(-excludedMax);
  return withSize(record.size - 1, { record: { ...record, expected, excluded }, members });
}

function withMember(
  name: string,
  replaces: string | undefined,
  { record, members }: Membership,
): ManagedRecord {
  const next = {
    ...record,
    expected: [...expectedBesides(name, record), { name, replaces }],
    excluded: (record.excluded ?? []).filter((other) => other !== name),
    departed: record.departed.filter((other) => other !== name),
  };
  return withSize(record.size, { record: next, members });
}

/** Leaves a place for every intended member, so that only the excluded ones are surplus. */
function withSize(sizeMin: number, facts: Membership): ManagedRecord {
  const names = intendedNames(facts);
  const departed = facts.record.departed.filter((name) => !names.includes(name));
  return { ...facts.record, departed, size: Math.max(1, sizeMin, names.length) };
}
