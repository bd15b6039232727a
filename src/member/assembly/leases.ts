/** Creates the components that expire and renew leases. */
import { mayBecomeStandby } from "../../state/standby/rules";
import type { Term } from "../../base/ids";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { LeaseRenewals } from "../leases/lease-renewals";
import { Lessor } from "../leases/lessor";
import { checkpointLeases, revokeExpired } from "../operations";
import type { Core } from "./core";
import type { RequestParts } from "./requests";

interface Host {
  linearizable(): Promise<void>;
  propose(operation: Command["operation"], author: undefined, term: Term): Promise<unknown>;
}

export interface LeaseParts {
  readonly lessor: Lessor;
  readonly renewals: LeaseRenewals;
}

export function assembleLeases(member: Host, core: Core, requests: RequestParts): LeaseParts {
  const { options, state, view } = core;
  // Revocations and checkpoints are valid only in the term in which they were proposed, because a new leader restarts
  // the TTLs.
  const lessor = new Lessor({
    clock: core.clock,
    electionTimeoutMs: options.electionTimeoutMs,
    // During a migration into this cluster, only the source cluster expires leases.
    isSuspended: () => state.migration.isRunning || isAboutToFollow(core),
    expired(ids, term) {
      for (const id of ids) void requests.proposeQuietly(revokeExpired(id, term), term);
    },
    ...(options.leaseCheckpoints && {
      checkpoint: (leases, term) => void requests.proposeQuietly(checkpointLeases(leases), term),
    }),
  });
  const renewals = new LeaseRenewals({
    ...core,
    lessor,
    calls: requests.calls,
    leader: () => view.leader,
    alone: () => view.isOnlyMember,
    linearizable: () => member.linearizable(),
    clearCheckpoint: (id, term) =>
      member.propose(checkpointLeases([{ id, remainingTtlSeconds: 0 }]), undefined, term),
  });
  return { lessor, renewals };
}

/** An expiry is a write, so it would keep a recovered standby from following its source again. */
function isAboutToFollow({ options, state }: Core): boolean {
  return options.hasStandbySource === true && state.standby.record !== undefined && mayBecomeStandby(state);
}
