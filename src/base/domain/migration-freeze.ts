/**
 * `keelson migrate` blocks writes with a CORRUPT alarm, because etcd's API has no other way. Whatever
 * reports alarms must tell that alarm from real corruption.
 */
import { hex16, type MemberId } from "../ids";

/** The member id of the alarm. It is "keelson" in ASCII, and no member has it. */
export const freezeMemberId: MemberId = 0x6b65656c736f6en;

export function isFreezeAlarm({ type, member }: { readonly type: string; readonly member: string }): boolean {
  return type === "corrupt" && member === hex16(freezeMemberId);
}

export const unfreezeAdvice =
  "Point clients at the migration target. To resume using this cluster instead, run: keelson ctl alarm disarm";
