/** Applies the commands of a standby cluster, except for keys and leases, which arrive as steps of a migration. */
import { create } from "@bufbuild/protobuf";
import type { RefusalName } from "../../base/errors";
import type {
  Command,
  StandbyChange,
  StandbyChange_Findings,
  StandbyChange_Release,
} from "../../proto/gen/keelson/command_pb";
import {
  type MoveBatch,
  type MoveBatch_Auth,
  MoveBatch_AuthSchema,
  MoveBatchSchema,
  type StandbyRequest,
} from "../../proto/gen/keelson/move_pb";
import { importAuth, isValidAuth, type MigrationContext } from "../migration";
import type { ApplyResult } from "../results";
import { noteImportedUsers, noteReplacedUsers } from "../setup";
import { findingsCodec, type StandbyRecord, standbySourceId } from "./record";
import { mayBecomeStandby } from "./rules";

interface StandbyContext extends MigrationContext {
  readonly leases: { readonly size: number };
}

/** A batch describes the effects that watches, leases and logins must follow, as after a step of a migration. */
type Outcome = RefusalName | MoveBatch | void;

export function applyStandbyChange(
  context: StandbyContext,
  { change }: StandbyChange,
  command: Command,
): ApplyResult {
  const outcome = outcomeOf(context, change, command);
  const { revision } = context.store;
  if (typeof outcome === "string") return { kind: "refused", name: outcome, revision };
  return { kind: "migration", revision, batch: outcome ?? undefined };
}

function outcomeOf(context: StandbyContext, change: StandbyChange["change"], command: Command): Outcome {
  if (change.case === "begin") return begin(context);
  const { standby } = context;
  const record = standby.active;
  if (record === undefined) return "moveOutOfStep";
  const { takeover } = record;
  const nowMs = Number(command.proposedAtMs);
  switch (change.case) {
    case "findings":
      return takeover ? "moveOutOfStep" : saveFindings(context, change.value, command.version);
    case "confirmedUntilMs":
      return takeover ? "moveOutOfStep" : standby.confirm(Number(change.value), nowMs);
    case "takeOver":
      return takeOver(context, record, change.value);
    case "renew":
      if (takeover?.run !== change.value) return "moveOutOfStep";
      return standby.update({ takeover: { ...takeover, renewals: takeover.renewals + 1 } });
    case "resume":
      return takeover?.run === change.value ? standby.update({ takeover: undefined }) : undefined;
    case "release":
      return takeover?.run === change.value.run ? release(context, change.value, command) : "moveOutOfStep";
    case undefined:
      return "badMove";
  }
}

/** Every member with the flag proposes this, so it may have no effect. */
function begin(context: StandbyContext): void {
  if (!mayBecomeStandby(context)) return;
  const { standby, migration } = context;
  const { access, ...record } = standby.record ?? {};
  standby.save({
    ...record,
    role: "standby",
    takeover: undefined,
    lastRevision: undefined,
    outdatedPasswords: undefined,
    // The users of a recovered cluster may have been changed locally, so they are copied again.
    access: access && { ...access, version: "", passwords: undefined },
  });
  migration.source.set(standbySourceId);
}

function saveFindings(
  context: StandbyContext,
  { json, auth }: StandbyChange_Findings,
  level: number,
): Outcome {
  const { standby, namedRecords } = context;
  if (auth !== undefined && !isValidAuth(auth)) return "badMove";
  standby.update(findingsCodec.decode(json));
  if (auth === undefined) return undefined;
  importAuth(context, auth, level);
  context.auth.endLogins(context.auth.userNames().filter((name) => standby.isPasswordSuspended(name)));
  noteReplacedUsers(namedRecords);
  return create(MoveBatchSchema, { auth });
}

function takeOver(
  { standby, migration }: StandbyContext,
  { takeover, takeovers = 0 }: StandbyRecord,
  request: StandbyRequest,
): Outcome {
  if (takeover?.run === request.run) return undefined;
  // The count rejects a delayed request of a run that has already ended.
  if (request.takeovers !== takeovers) return "moveOutOfStep";
  if (standby.lacksCopy) return "standbyCopying";
  standby.update({ takeover: { run: request.run, renewals: 0 }, takeovers: takeovers + 1 });
  return migration.skipStep();
}

/** Promotes the standby without its source. Clients may have seen later revisions there, so they must read again. */
function release(
  context: StandbyContext,
  { revision, snapshot, removedPasswords }: StandbyChange_Release,
  { proposedAtMs, version }: Command,
): Outcome {
  const { standby, migration, namedRecords, store, times } = context;
  const nowMs = Number(proposedAtMs);
  const fromRevision = BigInt(store.revision);
  if (revision <= fromRevision) return "badMove";
  const auth = removedPasswords.length > 0 ? withoutPasswords(context, removedPasswords) : undefined;
  if (auth !== undefined) importAuth(context, auth, version);
  if (standby.active?.access?.hasUsers === true) noteImportedUsers(namedRecords);
  standby.end("promoted", nowMs);
  standby.update({ releaseSnapshot: snapshot || undefined });
  migration.skipStep();
  migration.source.remove();
  store.publishAdopted(Number(revision));
  store.compact(Number(revision));
  times.add(Number(revision), nowMs);
  return create(MoveBatchSchema, { fromRevision, revision, compactedRevision: revision, isLast: true, auth });
}

/** An empty hash matches no password. */
function withoutPasswords({ auth }: StandbyContext, names: readonly string[]): MoveBatch_Auth {
  const removed = new Set(names.map((name) => auth.user(name)));
  const { users, ...rest } = auth.contents();
  return create(MoveBatch_AuthSchema, {
    ...rest,
    users: users.map((user) => (removed.has(user) ? { ...user, password: new Uint8Array(0) } : user)),
  });
}
