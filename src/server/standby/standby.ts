/** Assembles a member's part in a standby cluster. Members without `--standby-of` need it too. */
import { ownCall } from "../../api/plain-call";
import { noMember } from "../../base/ids";
import type { Logger } from "../../base/log";
import type { ServerOptions } from "../../config/server-options";
import type { Member } from "../../member/member";
import type { StoredSnapshots } from "../../service/snapshots/stored-snapshots";
import { sourceCondition } from "../../service/standby/source-report";
import { standbyCondition, standbyStatusOf } from "../../service/standby/status";
import { StandbySupervisor } from "../../service/standby/supervisor";
import { runInWorker } from "./engine-thread";

export function createStandby(
  member: Member,
  options: ServerOptions,
  log: Logger,
  snapshots: StoredSnapshots,
) {
  const { standby: settings, dataDirectory } = options;
  const storeSnapshot = async () => (await snapshots.take(member.id, { ...ownCall, progress() {} })).name;
  const supervisor = new StandbySupervisor({
    member,
    log,
    storeSnapshot,
    runEngine: settings && ((host, signal) => runInWorker({ settings, dataDirectory }, host, signal)),
  });
  member.conditions.add(() =>
    standbyCondition({
      record: member.state.standby.record,
      status: standbyStatusOf(member),
      hasSource: supervisor.hasSource,
      activity: member.view.isLeader ? supervisor.activity : undefined,
      hasLeader: member.view.leader !== noMember,
      nowMs: member.logTimeMs(),
    }),
  );
  member.conditions.add(() => {
    const { active } = member.state.standby;
    const isReporting = active !== undefined && member.view.isLeader;
    return isReporting ? sourceCondition(active.sourceReport, member.logTimeMs()) : undefined;
  });
  return { supervisor, storeSnapshot };
}
