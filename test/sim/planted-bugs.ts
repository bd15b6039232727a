/**
 * The bugs that are planted to check that the simulator finds them. Most are typical bugs of Raft
 * implementations. The last ones are mistakes that Keelson's own design makes easy.
 */
import { savesIndex, type SimulationOptions } from "./options";
import { receiptMistakes } from "./planted-receipts";
import { schedulingOf } from "./scheduling";

export interface PlantedBug {
  readonly name: string;
  /** A short description of the bug. */
  readonly what: string;
  /** A seed that has found the bug. It is tried first. */
  readonly seed: number;
  /** The virtual seconds of each run, if the usual ones are too few. */
  readonly seconds?: number;
  /** True if it takes a run in managed mode. */
  readonly managed?: boolean;
  /** Seeds whose options do not pass this are left out of the search. */
  readonly needs?: (options: SimulationOptions) => boolean;
  readonly patches: readonly { readonly file: string; readonly find: string; readonly replace: string }[];
}

export function grantsLeases({ workload }: SimulationOptions): boolean {
  return workload.weights.leaseGrant > 0;
}

export function restoresOften({ faults, voters }: SimulationOptions): boolean {
  return (faults.restore ?? Infinity) <= 6_000 && faults.upgrade === undefined && voters > 1;
}

function restartsFromIndex({ seed, faults, workload }: SimulationOptions): boolean {
  return savesIndex(seed) && faults.crash !== undefined && workload.weights.compact > 0;
}

function hasQuotas({ quotas, faults }: SimulationOptions): boolean {
  return quotas && faults.upgrade === undefined;
}

function convertsRows({ faults, workload, migration }: SimulationOptions): boolean {
  const keepsRows = faults.restore === undefined && faults.upgrade === undefined && !migration;
  return workload.objects === true && faults.crash !== undefined && workload.keys >= 20 && keepsRows;
}

function encrypts({ faults }: SimulationOptions): boolean {
  return faults.encryption !== undefined;
}

export const plantedBugs: readonly PlantedBug[] = [
  ...receiptMistakes.flatMap(({ seed, ...mistake }) =>
    seed === undefined ? [] : { ...mistake, seed, seconds: 60, managed: true },
  ),
  {
    name: "answer-before-sync",
    what: "votes and acknowledgements leave before the batch that they speak of is on disk",
    seed: 1,
    patches: [
      {
        file: "src/member/loop.ts",
        find: "if (ready.sendNow.length > 0) this.#send(ready.sendNow);",
        replace: "this.#send([...ready.sendNow, ...ready.sendAfterPersist]);",
      },
    ],
  },
  {
    name: "log-resolves-before-sync",
    what: "the log calls a batch durable while its sync is under way",
    seed: 153,
    patches: [
      {
        file: "src/storage/wal/segmented-log.ts",
        find: "try {\n      await file.sync();",
        replace: "try {\n      await void file.sync().catch(() => {});",
      },
    ],
  },
  {
    name: "vote-not-persisted",
    what: "the term is written down, the vote is not",
    seed: 1,
    patches: [
      {
        file: "src/storage/wal/segmented-log.ts",
        find: "this.#enqueue({ batch, runs",
        replace:
          "this.#enqueue({ batch: { ...batch, hardState: hardState && { ...hardState, vote: 0n } }, runs",
      },
    ],
  },
  {
    name: "leader-counts-itself-before-sync",
    what: "a leader takes its own entries for durable at once",
    seed: 2,
    patches: [
      {
        file: "src/consensus/leader.ts",
        find: "(id === core.id ? persisted : progress.get(id)!.match)",
        replace: "(id === core.id ? Math.max(persisted, log.lastIndex) : progress.get(id)!.match)",
      },
    ],
  },
  {
    name: "old-term-committed-by-counting",
    what: "a leader commits entries of earlier terms because a majority has them (Figure 8)",
    seed: 5,
    patches: [
      {
        file: "src/consensus/leader.ts",
        find: "if (index <= log.commit || log.term(index) !== core.term) return;",
        replace: "if (index <= log.commit) return;",
      },
    ],
  },
  {
    name: "no-log-match-check",
    what: "a follower appends behind whatever it has at the place before",
    seed: 16,
    patches: [
      {
        file: "src/consensus/follower.ts",
        find: "if (ownTerm !== previousTerm) {",
        replace: "if (ownTerm === undefined) {",
      },
    ],
  },
  {
    name: "campaign-with-unapplied-change",
    what: "a member campaigns by a configuration that a committed change has replaced",
    seed: 2,
    patches: [
      {
        file: "src/consensus/core.ts",
        find: "return isVoter(this.voters, this.id) && !this.log.hasUnappliedConfiguration;",
        replace: "return isVoter(this.voters, this.id);",
      },
      {
        file: "src/consensus/candidate.ts",
        find: "if (core.log.hasUnappliedConfiguration) {",
        replace: "if (core.term < 0) {",
      },
    ],
  },
  {
    name: "torn-tail-taken-for-good",
    what: "a restart believes the last frames of the log without looking at their checksums",
    seed: 56,
    patches: [
      {
        file: "src/storage/wal/format.ts",
        find: " &&\n    Bun.hash.xxHash3(frame.subarray(frameHeaderBytes)) === header.bodyChecksum",
        replace: "",
      },
      {
        file: "src/storage/wal/format.ts",
        find: "if (Bun.hash.crc32(bytes.subarray(offset + 4, offset + length)) !== view.getUint32(offset, true)) {",
        replace: "if (length < recordHeaderBytes) {",
      },
    ],
  },
  {
    name: "pre-vote-raises-term",
    what: "a voter enters the term that a pre-vote only asks about",
    seed: 3,
    patches: [
      {
        file: "src/consensus/raft.ts",
        find: 'case "pre-vote":\n      return !core.hearsLeader;',
        replace:
          'case "pre-vote":\n      if (core.hearsLeader) return false;\n      core.becomeFollower(message.term, noMember);\n      return true;',
      },
    ],
  },
  {
    name: "vote-while-leader-is-heard",
    what: "a voter takes part in an election although its leader is fine",
    seed: 154,
    patches: [
      {
        file: "src/consensus/raft.ts",
        find: "if (core.hearsLeader && !message.transfer) return false;",
        replace: "",
      },
    ],
  },
  {
    name: "read-index-without-quorum",
    what: "a leader confirms reads without asking anybody whether it still leads",
    seed: 5,
    patches: [
      {
        file: "src/consensus/leader.ts",
        find: "if (core.alone) core.confirmedReads.push(...reads.confirm());",
        replace: "if (core.term > 0) core.confirmedReads.push(...reads.confirm());",
      },
    ],
  },
  {
    name: "read-index-before-first-commit",
    what: "a new leader answers reads before it knows what is committed",
    seed: 1,
    patches: [
      {
        file: "src/consensus/leader.ts",
        find: "if (reads.anyWaiting && !reads.underWay && committedInTerm(core)) {",
        replace: "if (reads.anyWaiting && !reads.underWay) {",
      },
    ],
  },
  {
    name: "follower-read-without-quorum",
    what: "a leader takes any follower's question for proof that it still leads",
    seed: 11,
    needs: ({ faults, voters }) => "staleLeader" in faults && (voters >= 5 || "membership" in faults),
    patches: [
      {
        file: "src/consensus/leader.ts",
        find: "(id) => id === core.id || id === follower)",
        replace: "() => follower !== core.id)",
      },
    ],
  },
  {
    name: "reused-read-context",
    what: "a late answer to an earlier round of reads confirms a later one (etcd #20418)",
    seed: 11,
    patches: [
      { file: "src/consensus/read-index.ts", find: "    this.#round++;", replace: "    this.#round = 1;" },
    ],
  },
  {
    name: "applied-index-apart-from-rows",
    what: "rows are committed without the applied index that belongs to them (etcd #13766)",
    seed: 1,
    patches: [
      {
        file: "src/state/database/position.ts",
        find: "    this.#save.run(\n",
        replace: "    if ((at.appliedIndex & 1) === 0) this.#save.run(\n",
      },
    ],
  },
  {
    name: "revision-reused-after-restart",
    what: "a restart forgets the newest revision, which is given out once more (etcd #17780)",
    seed: 1,
    patches: [
      {
        file: "src/state/database/position.ts",
        find: 'not match its checksum");\n    this.flushedIndex = at.appliedIndex;\n',
        replace:
          'not match its checksum");\n    this.flushedIndex = at.appliedIndex;\n    at.revision = Math.max(1, at.revision - 1);\n',
      },
    ],
  },
  {
    name: "snapshot-without-configuration",
    what: "a snapshot replaces state and log, the members stay those of before",
    seed: 388,
    needs: ({ faults }) => "membership" in faults,
    patches: [
      {
        file: "src/consensus/follower.ts",
        find: "  core.setConfiguration(position.configuration);\n  if (core.leader",
        replace: "  if (core.leader",
      },
    ],
  },
  {
    name: "watch-resumes-late",
    what: "a watch from a revision begins one later",
    seed: 1,
    patches: [
      {
        file: "src/watch/registry.ts",
        find: "startRevision === 0 ? current + 1 : startRevision;",
        replace: "startRevision + 1 + (startRevision === 0 ? current : 0);",
      },
    ],
  },
  {
    name: "history-search-misses-an-event",
    what: "a search of the key index omits the changes at the revision where a watcher resumes",
    seed: 1,
    needs: (options) => options.workload.watchStreams > 0,
    patches: [
      {
        file: "src/state/mvcc/version-search.ts",
        find: "entry.retainedUpTo(from - 1)",
        replace: "entry.retainedUpTo(from)",
      },
    ],
  },
  {
    name: "deferred-fan-out-skips-an-event",
    what: "a watcher whose events the scheduler defers continues one revision too late",
    seed: 17,
    needs: (options) => schedulingOf(options) === "saturated" && options.workload.watchStreams > 0,
    patches: [
      {
        file: "src/watch/live-delivery.ts",
        find: "this.#queue.defer(watcher, wanted.revision);",
        replace: "this.#queue.defer(watcher, wanted.revision + 1);",
      },
    ],
  },
  {
    name: "progress-before-queued-events",
    what: "progress is told to watchers that have not seen everything (etcd #15220)",
    seed: 4,
    patches: [
      {
        file: "src/watch/progress.ts",
        find: "    for (const watcher of stream.watchers.values()) if (!this.#isCurrent(watcher)) return;\n    this.#responder.answer(stream, noWatcher, {});",
        replace: "    this.#responder.answer(stream, noWatcher, {});",
      },
    ],
  },
  {
    name: "compaction-drops-tombstone",
    what: "a compaction at the revision of a delete takes the tombstone away (etcd #18089, #19179)",
    seed: 5,
    needs: ({ workload }) => workload.weights.compact > 0,
    patches: [
      {
        file: "src/state/mvcc/key-entry.ts",
        find: "this.sequenceAt(revision) === 0 && this.mainOf(upTo - 1) < revision",
        replace: "this.sequenceAt(revision) === 0",
      },
    ],
  },
  {
    name: "saved-index-of-other-commit",
    what: "a start takes the saved index as of its first commit, whatever the database's position",
    seed: 296,
    needs: restartsFromIndex,
    patches: [
      {
        file: "src/state/saved-index/replay.ts",
        find: "if (!wanted.every((number, at) => number === mark[at])) continue;",
        replace: "",
      },
      {
        file: "src/state/database/generation.ts",
        find: "found.addAll(this.store.rows.totals);",
        replace: "if (savedIndex !== undefined) return; found.addAll(this.store.rows.totals);",
      },
    ],
  },
  {
    name: "saved-index-without-leases",
    what: "the copy of the key index leaves out the leases of keys",
    seed: 248,
    needs: (options) => restartsFromIndex(options) && grantsLeases(options),
    patches: [
      {
        file: "src/state/saved-index/recorder.ts",
        find: "lease?.id, entry.bytes",
        replace: "undefined, entry.bytes",
      },
    ],
  },
  {
    name: "scrub-ignores-compaction",
    what: "a scrub does not account for rows that are removed behind it",
    seed: 296,
    needs: restartsFromIndex,
    patches: [
      {
        file: "src/state/mvcc/row-audit.ts",
        find: "if (before !== undefined) this.#found.subtract(before);",
        replace: "",
      },
    ],
  },
  {
    name: "lease-revoked-by-deposed-leader",
    what: "a revoke counts although the leader that decided it had lost its term (etcd #15247)",
    seed: 86,
    needs: grantsLeases,
    patches: [
      {
        file: "src/state/apply.ts",
        find: "if (expiredInTerm !== 0n && expiredInTerm !== BigInt(term)) {",
        replace: "if (expiredInTerm !== 0n && expiredInTerm > BigInt(term)) {",
      },
    ],
  },
  {
    name: "lease-shortened-by-new-leader",
    what: "a new leader gives leases half of their time",
    seed: 1,
    needs: grantsLeases,
    patches: [
      {
        file: "src/member/leases/lessor.ts",
        find: "const seconds = remainingTtlSeconds > 0 ? remainingTtlSeconds : ttlSeconds;",
        replace:
          "const seconds = (remainingTtlSeconds > 0 ? remainingTtlSeconds : ttlSeconds) / 2 - this.#electionTimeoutMs / 1_000;",
      },
    ],
  },
  {
    name: "forwarded-batch-taken-twice",
    what: "a leader appends a forwarded batch each time it comes",
    seed: 6,
    patches: [
      {
        file: "src/member/requests/received-proposals.ts",
        find: "batch.term !== this.#ledTerm || !this.#received.accept(batch.from, batch.incarnation, batch.batch)",
        replace: "batch.term !== this.#ledTerm",
      },
    ],
  },
  {
    name: "timeout-called-definite",
    what: "a request whose time ran out is said to have had no effect",
    seed: 1,
    patches: [
      { file: "src/base/errors.ts", find: '  "timeout",\n', replace: "" },
      { file: "src/base/errors.ts", find: '  "timeoutDueToLeaderFail",\n', replace: "" },
      { file: "src/base/errors.ts", find: '  "timeoutDueToConnectionLost",\n', replace: "" },
    ],
  },
  {
    name: "renewal-without-proof",
    what: "a deposed leader renews leases (etcd #12528)",
    seed: 7,
    needs: grantsLeases,
    patches: [
      {
        file: "src/member/leases/lease-renewals.ts",
        find: "    if (!alone()) await linearizable();\n",
        replace: "    if (alone()) await linearizable();\n",
      },
    ],
  },
  {
    name: "renewal-after-revoke",
    what: "a leader whose own disk is behind renews a lease that the others have revoked; found by this simulator",
    seed: 18,
    needs: grantsLeases,
    patches: [
      {
        file: "src/member/leases/lease-renewals.ts",
        find: "    if (now === undefined) return 0n;\n    return now === ttlSeconds ? BigInt(ttlSeconds) : undefined;",
        replace: "    return now === undefined || now === ttlSeconds ? BigInt(ttlSeconds) : undefined;",
      },
    ],
  },
  {
    name: "rollback-over-later-write",
    what: "a rollback replaces what somebody else has written since",
    seed: 3,
    needs: ({ safeguards, users }) => safeguards && !users,
    patches: [
      {
        file: "src/state/safeguards/rollbacks.ts",
        find: "if (applies && !keep)",
        replace: "if (!keep)",
      },
    ],
  },
  {
    name: "moment-misses-own-revision",
    what: "the version that was written at the revision of a moment is not kept for it",
    seed: 3,
    needs: ({ safeguards, users }) => safeguards && !users,
    patches: [
      {
        file: "src/state/safeguards/moments.ts",
        find: "revision < from ||",
        replace: "revision <= from ||",
      },
    ],
  },
  {
    name: "writers-apart-from-rows",
    what: "writers are not committed together with their revisions",
    seed: 3,
    needs: ({ safeguards, users }) => safeguards && !users,
    patches: [
      {
        file: "src/state/state-machine.ts",
        find: "this.#now.writers.save();",
        replace: "",
      },
    ],
  },
  {
    name: "level-raised-for-who-is-away",
    what: "the feature level rises although a member of the previous release is away",
    seed: 52,
    needs: ({ faults }) => "upgrade" in faults,
    patches: [
      {
        file: "src/member/membership/feature-level.ts",
        find: "(isAwaited(id) ? floor : newest)",
        replace: "newest",
      },
    ],
  },
  {
    name: "permission-judged-before-the-log-alone",
    what: "a write is judged by the member that gets it, and no more when it is applied",
    seed: 4,
    needs: ({ users }) => users,
    patches: [
      {
        file: "src/state/apply.ts",
        find: "if (!context.auth.enabled) return undefined;",
        replace: "if (context.auth.revision > 0n) return undefined;",
      },
    ],
  },
  {
    name: "watch-outlives-its-permission",
    what: "a watch is judged when it begins, and no more when roles change",
    seed: 4,
    needs: ({ users }) => users,
    patches: [
      {
        file: "src/service/watch/watch.ts",
        find: "backend.onAuthChange?.(() => this.#endForbidden());",
        replace: "",
      },
    ],
  },
  {
    name: "stale-auth-revision",
    what: "a write of a login from before the latest change of users is taken",
    seed: 4,
    needs: ({ users }) => users,
    patches: [
      {
        file: "src/state/auth/auth-table.ts",
        find: 'if (authRevision < this.revision) return "authOldRevision";',
        replace: "",
      },
    ],
  },
  {
    name: "refused-by-old-permissions",
    what: "a member that is behind refuses what was permitted a while ago",
    seed: 27,
    needs: ({ users }) => users,
    patches: [
      {
        file: "src/member/member.ts",
        find: "    await this.linearizable();\n",
        replace: "",
      },
    ],
  },
  {
    name: "hash-awaited-late",
    what: "the leader awaits its own hash only after those of the others, so a compaction causes an unhandled rejection",
    seed: 9,
    needs: ({ hashChecks, voters }) => hashChecks && voters > 1,
    patches: [
      {
        file: "src/member/consistency.ts",
        find: "const [own, answers] = await Promise.all([this.#hash(revision), Promise.all(others.map(askOther))]);",
        replace:
          "const hashing = this.#hash(revision); const answers = await Promise.all(others.map(askOther)); const own = await hashing;",
      },
    ],
  },
  {
    name: "log-time-jumps",
    what: "entries and archived segments are dated by a wall clock that has jumped, so a restore to a time is wrong",
    seed: 19,
    needs: ({ backups }) => backups,
    patches: [
      {
        file: "src/member/log-clock.ts",
        find: "if (Math.abs(wallMs - expectedMs) > toleranceMs) return Math.floor(expectedMs);",
        replace: "",
      },
    ],
  },
  {
    name: "backup-folder-without-timeout",
    what: "an operation on a hung backup folder waits forever, so the status stays green",
    seed: 13,
    needs: ({ backups }) => backups,
    patches: [
      {
        file: "src/destination/folder-store.ts",
        find: "await Promise.race([operation(session.helper), timeout.promise]);",
        replace: "await (cancel(), operation(session.helper));",
      },
    ],
  },
  {
    name: "snapshot-offered-without-end",
    what: "a leader offers what its consensus has cut behind, over and over; found by this simulator",
    seed: 9,
    patches: [
      {
        file: "src/member/snapshots/transfers.ts",
        find: "Math.max(log.firstIndex, raft.status().startIndex + 1)",
        replace: "log.firstIndex",
      },
    ],
  },
  {
    name: "restore-timeout-called-refusal",
    what: "a coordinator whose entry has timed out reports that the store was not replaced",
    seed: 599,
    needs: restoresOften,
    patches: [
      {
        file: "src/member/restore/coordinator.ts",
        find: "if (restore === undefined) throw unchanged(failure);",
        replace: 'if (restore === undefined || failure !== "") throw unchanged(failure);',
      },
    ],
  },
  {
    name: "staged-file-released-early",
    what: "the staged file is removed when the leader's log has lost the entry, although other logs have it",
    seed: 156,
    needs: restoresOften,
    patches: [
      {
        file: "src/member/restore/cleanup.ts",
        find: " && progress.firstLoggedIndex > index",
        replace: "",
      },
    ],
  },
  {
    name: "cleanup-trusts-stale-state",
    what: "after a restart, the files of a restore look orphaned and are removed",
    seed: 23,
    needs: restoresOften,
    patches: [
      {
        file: "src/member/restore/cleanup.ts",
        find: "      await member.linearizable();\n      for (const file",
        replace: "      for (const file",
      },
    ],
  },
  {
    name: "restored-database-not-synced",
    what: "the name of the restored database is not synced before the previous one is moved away",
    seed: 74,
    needs: (options) => restoresOften(options) && options.faults.powerCut !== undefined,
    patches: [
      {
        file: "src/member/restore/restorer.ts",
        find: "await disk.syncDirectoryLater(dirname(path));",
        replace: "",
      },
    ],
  },
  {
    name: "leases-frozen-after-restore",
    what: "the leader does not expire leases again after a restore",
    seed: 159,
    needs: (options) => restoresOften(options) && grantsLeases(options),
    patches: [
      {
        file: "src/member/applier.ts",
        find: 'result: { kind: "nothing", revision: state.revision },',
        replace: 'result: { kind: "record", revision: state.revision, version: 0 },',
      },
    ],
  },
  {
    name: "migration-takes-late-step",
    what: "a step of a migration that arrives late is applied again, after later ones",
    seed: 10,
    needs: ({ migration }) => migration,
    patches: [
      { file: "src/state/migration.ts", find: "step !== stored.step + 1", replace: "step > stored.step + 1" },
    ],
  },
  {
    name: "migration-misses-compacted-delete",
    what: "a resumed migration keeps the keys whose deletes the source has compacted meanwhile",
    seed: 211,
    needs: ({ migration }) => migration,
    patches: [
      {
        file: "src/migration/importer.ts",
        find: "rowsAfter(database, this.revision, deletes)",
        replace: "rowsAfter(database, this.revision, [])",
      },
    ],
  },
  {
    name: "migration-ignores-watch-gap",
    what: "a migration continues at the source's current revision when its watch breaks",
    seed: 10,
    needs: ({ migration }) => migration,
    patches: [
      {
        file: "src/migration/follower.ts",
        find: "const before = this.#received;",
        replace: "const before = (this.#received = await this.#source.revision());",
      },
    ],
  },
  {
    name: "leases-run-during-migration",
    what: "the TTLs of leases count down while a migration runs",
    seed: 18,
    needs: ({ migration }) => migration,
    patches: [
      {
        file: "src/member/assembly/leases.ts",
        find: "state.migration.isRunning ||",
        replace: "",
      },
    ],
  },
  {
    name: "quota-of-outer-prefix-unchecked",
    what: "a put is only checked against its innermost quota",
    seed: 22,
    needs: hasQuotas,
    patches: [
      {
        file: "src/state/quotas/growth.ts",
        find: "return this.#breachOf(node.value, growth);",
        replace: "return this.#breachOf(node.value, growth); break;",
      },
    ],
  },
  {
    name: "quota-refuses-shrinking",
    what: "a prefix above its quota refuses writes that do not grow it",
    seed: 22,
    needs: hasQuotas,
    patches: [{ file: "src/state/quotas/growth.ts", find: "growth.bytes > 0 && ", replace: "" }],
  },
  {
    name: "quota-counts-deleted-key-twice",
    what: "a key that a transaction deletes and puts again is subtracted twice",
    seed: 22,
    needs: hasQuotas,
    patches: [{ file: "src/state/quotas/growth.ts", find: "if (written.has(key)) continue;", replace: "" }],
  },
  {
    name: "quota-checked-only-where-awaited",
    what: "only the member with the client checks quotas",
    seed: 22,
    needs: hasQuotas,
    patches: [
      {
        file: "src/state/apply.ts",
        find: "growthCheckOf(context, command)?.ofPut(request, key)",
        replace:
          "context.builtBytesMax > 0 ? growthCheckOf(context, command)?.ofPut(request, key) : undefined",
      },
    ],
  },
  {
    name: "quota-usage-lost-on-load",
    what: "usage starts at zero after a restart, a snapshot or a restore",
    seed: 125,
    needs: hasQuotas,
    patches: [
      {
        file: "src/state/quotas/quota-table.ts",
        find: 'if (target.kind === "prefix") yield* this.#count(quota, slice);',
        replace:
          'if (target.kind === "prefix" && slice.keys !== loadSliceKeys) yield* this.#count(quota, slice);',
      },
    ],
  },
  {
    name: "quotas-dropped-by-restore",
    what: "an online restore removes the quotas",
    seed: 125,
    needs: (options) => hasQuotas(options) && restoresOften(options),
    patches: [
      {
        file: "src/state/quotas/quota-records.ts",
        find: 'restore: "from-cluster"',
        replace: 'restore: "drop"',
      },
    ],
  },
  {
    name: "forming-with-majority",
    what: "a majority of empty volumes forms a cluster, although other members do not answer",
    seed: 20,
    managed: true,
    patches: [
      {
        file: "src/bootstrap/managed/forming-rules.ts",
        find: "if (incomplete !== undefined) return withStaleList(incomplete);",
        replace: "",
      },
      {
        file: "src/bootstrap/managed/forming-rules.ts",
        find: "if (peers.length !== size) {",
        replace: "if (peers.length <= size / 2) {",
      },
      // The smaller clusters that this forms must not be what fails the run.
      {
        file: "src/bootstrap/managed/start-rules.ts",
        find: "size: hadData ? size : founded.founders.length,",
        replace: "size,",
      },
    ],
  },
  {
    name: "conversion-skips-rows",
    what: "a conversion passes over a row after each step, and then removes the dictionary that the row needs",
    seed: 266,
    needs: convertsRows,
    patches: [
      { file: "src/state/mvcc/conversion.ts", find: "after: reached }", replace: "after: reached + 1 }" },
    ],
  },
  {
    name: "repair-reuses-id",
    what: "a member that has lost its data comes back under its old id",
    seed: 3,
    managed: true,
    patches: [
      {
        file: "src/bootstrap/managed/joining.ts",
        find: 'case "replaces":',
        replace: 'case "replaces": this.#memberId = answer.id;',
      },
      {
        file: "src/member/managed/admission.ts",
        find: "const id = idOf(memberId);",
        replace: 'const id = idOf(memberId); if (request.replaces === memberId) return { kind: "begun" };',
      },
    ],
  },
  {
    name: "two-repairs-at-once",
    what: "a repair starts while another member is still joining",
    seed: 31,
    managed: true,
    patches: [
      {
        file: "src/member/managed/admission.ts",
        find: "return otherJoin(name, facts.record);",
        replace: "return undefined;",
      },
    ],
  },
  {
    name: "nonce-from-counter",
    what: "nonces are counted from zero in each process, so they repeat after a restart",
    seed: 14,
    needs: encrypts,
    patches: [
      {
        file: "src/base/crypto/cipher.ts",
        find: "this.fillRandom(new Uint8Array(pool.buffer));",
        replace: "pool.forEach((_, at) => (pool[at] = pool.at(-1)! + at + 1));",
      },
    ],
  },
  {
    name: "data-key-not-synced",
    what: "a new data key encrypts before it is on disk",
    seed: 14,
    needs: encrypts,
    patches: [
      {
        file: "src/storage/whole-files.ts",
        find: "await file.sync();",
        replace: 'if (!path.includes("keyring")) await file.sync();',
      },
    ],
  },
  {
    name: "key-retired-before-checkpoint",
    what: "an old data key is removed while a power failure can bring back a database that needs it",
    seed: 49,
    needs: encrypts,
    patches: [
      {
        file: "src/member/encryption/encryption.ts",
        find: "await housekeeping.completeCheckpoint();",
        replace: "",
      },
    ],
  },
  {
    name: "encrypted-with-old-log",
    what: "re-encryption is reported as done while older log segments remain",
    seed: 49,
    needs: encrypts,
    patches: [
      {
        file: "src/member/encryption/encryption.ts",
        find: "if (log.oldestSequence >= sequence)",
        replace: "if (sequence > 0)",
      },
    ],
  },
  {
    name: "set-aside-deleted-by-learner",
    what: "old data is deleted before its member is a voter again",
    seed: 516,
    managed: true,
    patches: [
      { file: "src/bootstrap/managed/supervision-rules.ts", find: "isVoter && ", replace: "" },
      {
        file: "src/member/managed/controller.ts",
        find: "votersOf(this.#facts()).find(",
        replace: "this.#facts().members.find(",
      },
    ],
  },
  {
    name: "force-asks-only-the-flags",
    what: "a forced recovery asks only --peers, which may list none of the current members",
    seed: 2,
    seconds: 60,
    managed: true,
    patches: [
      {
        file: "src/bootstrap/managed/forced-recovery.ts",
        find: "forceRefusal(clusterId, end, found, name);",
        replace:
          "forceRefusal(clusterId, end, { ...found, answers: new Map([...found.answers].filter(([url]) => found.discovered.includes(url))) }, name);",
      },
    ],
  },
  {
    name: "answering-voter-counts",
    what: "a voter counts for the quorum because it answers, although it cannot sync a write",
    seed: 49,
    seconds: 60,
    managed: true,
    patches: [
      {
        file: "src/member/membership/quorum-guard.ts",
        find: "return isAsked ? decision(quorumCheckOf(await this.rollCall())) : first;",
        replace: `const answers = ({ ID }) => ID === this.parts.self || this.parts.peers.activeSinceMs(ID) !== undefined;
          return decision((staying, total = staying.length) => isMajority(staying.filter(answers).length, total) ? undefined : "down");`,
      },
    ],
  },
  {
    name: "former-members-not-told",
    what: "a removed machine is not told that its cluster exists, and forms another one after a wipe",
    seed: 326,
    seconds: 60,
    managed: true,
    patches: [
      {
        file: "src/bootstrap/managed/announcer.ts",
        find: "[...absent, ...former.map((one) => ({ ...one, isFormer: true }))]",
        replace: "absent",
      },
    ],
  },
];
