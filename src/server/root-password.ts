/**
 * Refuses to serve other machines without authentication while a variable such as ETCD_ROOT_PASSWORD is set. The variable
 * has no effect, but it does no harm in a cluster that has enabled authentication.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "../base/attempt";
import { BootstrapError } from "../bootstrap/choose-bootstrap";
import type { ServerOptions } from "../config/server-options";
import type { Member } from "../member/member";
import { openApplyFile } from "../service/setup/setup-file";
import { StateMachine } from "../state/state-machine";
import { openClientEndpointOf } from "./exposure";

/** The refusal, if authentication turns out to be disabled. Undefined if the settings alone protect the member. */
function possibleRefusal(options: ServerOptions): string | undefined {
  const { rootPasswordVariable: variable, managed } = options;
  const open = openClientEndpointOf(options);
  if (variable === undefined || open === undefined || managed?.isSecure === true) return undefined;
  return (
    `${variable} does not enable authentication, so anyone who can reach ${open.url} could read and write all keys; ` +
    `define the user root and "authentication: true" in --apply-file, or unset ${variable}`
  );
}

/** Like {@link possibleRefusal}, but undefined if the setup file enables authentication or is invalid. */
function refusalBeforeSetup(options: ServerOptions): string | undefined {
  const refusal = possibleRefusal(options);
  if (refusal === undefined || options.applyFile === undefined) return refusal;
  const setup = attempt(() => openApplyFile(options, process.env));
  return setup === undefined || setup.authentication === true ? undefined : refusal;
}

/** Throws before anything is written, if the member would create a cluster without authentication. */
export function refuseNewClusterWithRootPassword(options: ServerOptions): void {
  const refusal = refusalBeforeSetup(options);
  if (refusal !== undefined && createsEmptyCluster(options)) throw new BootstrapError(refusal);
}

/** Throws before clients are served. A member that has not caught up yet may not know that authentication is enabled. */
export async function refuseServingWithRootPassword(
  options: ServerOptions,
  member: Pick<Member, "state">,
  caughtUp: Promise<void> | undefined,
): Promise<void> {
  const refusal = possibleRefusal(options);
  if (refusal === undefined) return;
  if (!member.state.auth.enabled) await caughtUp;
  if (!member.state.auth.enabled) throw new BootstrapError(refusal);
}

/** For `--check`. Undefined also if only the running member can tell, such as one that joins a cluster. */
export async function refusalOfRootPassword(options: ServerOptions): Promise<string | undefined> {
  const refusal = refusalBeforeSetup(options);
  if (refusal === undefined) return undefined;
  return createsEmptyCluster(options) || (await isStoredAsDisabled(options)) ? refusal : undefined;
}

function createsEmptyCluster(options: ServerOptions): boolean {
  const { dataDirectory, managed, joinEndpoints, initialClusterState, restoreFrom, standby } = options;
  const names = attempt(() => readdirSync(dataDirectory)) ?? [];
  const hasData = names.some((name) => /^(?:state-\d+|member)$/.test(name));
  const joins = managed !== undefined || joinEndpoints.length > 0 || initialClusterState === "existing";
  return !hasData && !joins && restoreFrom === undefined && standby === undefined;
}

async function isStoredAsDisabled({
  dataDirectory,
  walDirectory,
  encryption,
}: ServerOptions): Promise<boolean> {
  // A command is not run, and a KMS is not called.
  if ([encryption.key, encryption.oldKey].some((source) => source !== undefined && source.kind !== "file"))
    return false;
  try {
    const { openReplayed, ringToRead } = await import("../command/inspect/replayed-state");
    const ring = await ringToRead(dataDirectory, encryption);
    using database = await openReplayed(
      dataDirectory,
      walDirectory ?? join(dataDirectory, "log"),
      ring,
      () => {},
    );
    return !StateMachine.open(database).auth.enabled;
  } catch {
    // etcd's data is converted by the start, which also reports damage.
    return false;
  }
}
