/** Connects watches to a member, and checks their permissions. */
import { type Audit, noAudit } from "../../api/audit";
import { refuse } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import { WatchCreateRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { described } from "../audit/audited-rpcs";
import type { WatchBackend } from "../backend";
import { refusalOfRead } from "../auth/permissions";
import type { HeldCalls } from "../auth/held-calls";

type Host = MemberWith<"fence" | "hub" | "onAuthChange" | "quotas" | "state">;

/** The smallest possible key. If a watch request has an empty key, the permission check uses this key instead. */
const firstKey = Uint8Array.of(0);

export function watchBackendOf(member: Host, audit: Audit = noAudit, heldCalls?: HeldCalls): WatchBackend {
  return {
    hub: member.hub,
    heldCalls,
    quotas: member.quotas,
    pause: (durationMs) => member.pause(durationMs),
    monotonicMs: () => member.monotonicMs(),
    get stopping() {
      return member.stopping;
    },
    // A fenced member gets no further events, so its watchers must move to another member too.
    onStop(listener) {
      const removers = [member.onStop(listener), member.fence.onRaise(listener)];
      return () => removers.forEach((remove) => remove());
    },
    refusal({ key, rangeEnd }, call) {
      const refusal = refusalOfRead(member, call, key.length === 0 ? firstKey : key, rangeEnd);
      if (refusal === undefined) return undefined;
      const error = refuse(refusal);
      const detail = described(WatchCreateRequestSchema, { key, rangeEnd });
      audit.record(call, { action: "Watch/Watch", detail, error });
      return error;
    },
    reserveCatchUp({ key, rangeEnd, startRevision }, call) {
      if (member.quotas.meters.size === 0 || startRevision <= 0n || startRevision > member.state.revision)
        return undefined;
      const isDenied = refusalOfRead(member, call, key.length === 0 ? firstKey : key, rangeEnd) !== undefined;
      return isDenied ? undefined : member.quotas.reserveCatchUp(call, key);
    },
    onAuthChange: (listener) =>
      member.onAuthChange((result) => {
        if (result?.kind !== "login") listener();
      }),
    get requiresLogin() {
      return member.state.auth.enabled;
    },
    refusalNow(range, caller) {
      const { auth } = member.state;
      // Use the current auth revision, so that only the permission is checked and not the token's age.
      const identity =
        caller.authRevision === undefined ? caller : { ...caller, authRevision: auth.revision };
      const refusal = auth.refusalOf(identity, range, "read");
      return refusal === undefined || caller.kind === "member" ? undefined : refuse(refusal);
    },
  };
}
