/** Checks that a start could create its log files. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { logStreams } from "./flags";
import type { ServerOptions } from "./server-options";

export function logDirectoryProblem({
  logOutputs,
  logRotation,
  settingOrigins,
}: ServerOptions): string | undefined {
  // With log rotation, the server creates the missing directory itself.
  if (logRotation !== undefined) return undefined;
  const file = logOutputs.find((output) => !logStreams.has(output) && !existsSync(dirname(output)));
  if (file === undefined) return undefined;
  return `${settingOrigins["log-outputs"] ?? "--log-outputs"}: directory ${dirname(file)} does not exist`;
}
