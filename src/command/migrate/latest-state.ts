/** Rebuilds the state of a stopped member at the end of its Raft log, in a copy of its database. */
import { join } from "node:path";
import { decodeConfigurationChange } from "../../consensus/configuration-change";
import type { Entry } from "../../consensus/types";
import { newestLevel, UnknownLevelError } from "../../base/feature-level";
import { hexId, type MemberId } from "../../base/ids";
import { logTailBytesMax } from "../../base/limits";
import { entriesBetween } from "../../member/data-directory";
import type { MemberPlaces } from "../../bootstrap/first-state";
import { decodeCommand } from "../../member/requests/command-codec";
import { openGeneration } from "../../member/snapshots/generations";
import type { Disk } from "../../base/ports";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import { dueRestore } from "../../state/restore/restores";
import { StateMachine } from "../../state/state-machine";
import type { KeyRing } from "../../storage/encryption/key-ring";
import type { EtcdMember } from "../../storage/etcd-files/database";
import { openStateDatabase } from "../../storage/sqlite";
import { logExists, openLog } from "../../storage/wal/open-log";
import { copyDatabase } from "../inspect/stored-state";

const sweepRows = 10_000;

/**
 * Writes the state to a new database at `copy`. Entries above the stored commit index are applied too, because they may
 * have been acknowledged. The directories must be locked. Rejects if the data is known to be incomplete or damaged.
 */
export async function copyLatestState(places: MemberPlaces, copy: string, disk: Disk, keyRing: KeyRing) {
  const { dataDirectory, walDirectory: directory = join(dataDirectory, "log") } = places;
  if (!logExists(directory, disk))
    throw new Error(
      `the member's Raft log is not in ${directory}; pass the --wal-dir that the member was started with`,
    );
  const { log, recovered } = await openLog({
    directory,
    disk,
    keyRing,
    tailBytesMax: logTailBytesMax,
    appliedIndex(findings) {
      const current = openGeneration(dataDirectory, findings, { disk, openDatabase: openStateDatabase });
      using database = current.database;
      copyDatabase(current.path, copy);
      return StateMachine.appliedIndexOf(database);
    },
  });
  try {
    using database = openStateDatabase(copy, keyRing.keys);
    database.run("PRAGMA wal_autocheckpoint = 10000");
    const state = StateMachine.open(database);
    if (state.featureLevel > newestLevel)
      throw new UnknownLevelError(`the cluster of ${dataDirectory}`, state.featureLevel, newestLevel);
    const { identity, hardState, lastIndex } = recovered;
    for (const entry of entriesBetween(log, state.appliedIndex + 1, lastIndex + 1)) apply(state, entry);
    while (state.compactionPending) state.compactionStep(sweepRows);
    const members = votersOf(state, identity.memberId);
    const { revision, appliedTerm: lastTerm } = state;
    const { keys } = state.sizes();
    state.close();
    return { identity, term: hardState.term, members, revision, keys, lastTerm, lastIndex };
  } finally {
    await log.close();
  }
}

function apply(state: StateMachine, { index, term, kind, data }: Entry): void {
  if (kind === "configuration") state.applyConfiguration(index, term, decodeConfigurationChange(data));
  else {
    const command = data.length === 0 ? undefined : decodeCommand(data);
    if (command !== undefined && dueRestore(state, command) !== undefined)
      throw new Error(
        "the member stopped during an online restore; start it, and let the restore finish first",
      );
    state.apply(index, term, command, false, data);
  }
  while (state.pending) state.resume();
}

function votersOf(state: StateMachine, self: MemberId): EtcdMember[] {
  const voters = state.cluster.members().filter(({ isLearner }) => !isLearner);
  if (!voters.some(({ ID }) => ID === self))
    throw new Error(`member ${hexId(self)} is a learner or was removed; convert the voting members only`);
  if (state.cluster.alarms().some(({ memberID, alarm }) => memberID === self && alarm === AlarmType.CORRUPT))
    throw new Error(
      `member ${hexId(self)} has a CORRUPT alarm; convert the other members, or restore a snapshot`,
    );
  if (state.migration.isRunning)
    throw new Error("the member is the target of an unfinished migration; finish that migration first");
  return voters
    .map(({ ID, name, peerURLs }) => ({ id: ID, name, peerUrls: peerURLs }))
    .sort((a, b) => (a.id < b.id ? -1 : 1));
}
