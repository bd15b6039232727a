/** What a member of the source says about itself in response to the Status RPC. */
import { freezeMemberId } from "../../base/domain/migration-freeze";
import { refusals } from "../../base/errors";
import { hex16, type Revision } from "../../base/ids";
import type { StatusResponse } from "../../proto/gen/etcd/rpc_pb";

export interface SourceStatus {
  /** The ids of the member that has responded, and of its leader. */
  readonly member: string;
  readonly leader: string | undefined;
  /** Not linearizable. */
  readonly revision: Revision;
  readonly version: string;
  /** The size of the database file, which is what etcd compares with its quota. It never shrinks by itself. */
  readonly sizeBytes: number;
  /** The part of the file that is not free. This includes the pages that a running snapshot keeps from being reused. */
  readonly usedBytes: number;
  /** Negative if the quota is disabled, and undefined if it is not reported. */
  readonly quotaBytes: number | undefined;
  /** Without the freeze of `keelson migrate`. */
  readonly alarms: string[];
  readonly isFrozen: boolean;
  /** Why the source must not be followed, if so. */
  readonly refusal: string | undefined;
}

export function sourceStatusOf(response: StatusResponse): SourceStatus {
  const { header, errors } = response;
  const isFreeze = (text: string) => text.includes("CORRUPT") && text.includes(String(freezeMemberId));
  const alarms = ["CORRUPT", "NOSPACE"].filter((name) =>
    errors.some((text) => text.includes(name) && !isFreeze(text)),
  );
  return {
    member: hex16(header?.memberId ?? 0n),
    leader: response.leader === 0n ? undefined : hex16(response.leader),
    revision: Number(header?.revision ?? 0),
    version: response.version,
    sizeBytes: Number(response.dbSize),
    usedBytes: Number(response.dbSizeInUse),
    quotaBytes: Number(response.dbSizeQuota) || undefined,
    alarms,
    isFrozen: errors.some(isFreeze),
    refusal: refusalOf(alarms, errors),
  };
}

function refusalOf(alarms: readonly string[], errors: readonly string[]): string | undefined {
  if (alarms.includes("CORRUPT")) return "the source has a CORRUPT alarm, so its data may be wrong";
  if (errors.includes(refusals.standby.text) || errors.includes(refusals.movingIn.text))
    return "the source is itself a standby or the target of a migration; set --standby-of to the cluster that accepts writes";
  return undefined;
}
