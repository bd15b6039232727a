/** Assembles what depends on log time. */
import type { Command } from "../../proto/gen/keelson/command_pb";
import { ClockSync } from "../clock-sync";
import { Deadlines } from "../deadlines";
import type { Core, HostOf } from "./core";
import type { RequestParts } from "./requests";

export interface TimeParts {
  readonly clockSync: ClockSync;
  readonly deadlines: Deadlines;
}

export function assembleTime(
  member: HostOf<typeof ClockSync>,
  core: Core,
  requests: RequestParts,
): TimeParts {
  const propose = (operation: Command["operation"]) => requests.proposeQuietly(operation, core.view.term);
  const clockSync = new ClockSync({ ...core, member, propose });
  return { clockSync, deadlines: new Deadlines({ ...core, clockSync, propose }) };
}
