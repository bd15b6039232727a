/** Creates the components that expire and renew leases. */
import type { Term } from "../../base/ids";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { LeaseRenewals } from "../leases/lease-renewals";
import type { Lessor } from "../leases/lessor";
import { checkpointLeases, lessorOf } from "../operations";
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
  const { state, view } = core;
  // During a migration into this cluster, only the source cluster expires leases.
  const lessor = lessorOf(
    core.options,
    core.clock,
    () => state.migration.isRunning,
    (operation, term) => void requests.proposeQuietly(operation, term),
  );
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
