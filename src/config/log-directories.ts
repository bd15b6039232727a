/** Checks that a start could create its log files. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { logStreams } from "./flags";
import type { ServerOptions } from "./server-options";

/** The directories that must exist. With log rotation, the server creates a missing one itself. */
export function logDirectoriesOf({ logOutputs, logRotation }: ServerOptions): string[] {
  if (logRotation !== undefined) return [];
  return logOutputs.flatMap((output) => (logStreams.has(output) ? [] : dirname(output)));
}

export function logDirectoryProblem(options: ServerOptions): string | undefined {
  const missing = logDirectoriesOf(options).find((directory) => !existsSync(directory));
  if (missing === undefined) return undefined;
  return `${options.settingOrigins["log-outputs"] ?? "--log-outputs"}: directory ${missing} does not exist`;
}
