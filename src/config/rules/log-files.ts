/** Decides whether the log and the audit log are rotated. Only a file can be. */
import { logStreams } from "../flags";
import type { ParsedFlags } from "../parsed-flags";
import type { LogRotation } from "../server-options";

export function logRotationOf({ values, refuse }: ParsedFlags): LogRotation | undefined {
  if (!values["enable-log-rotation"]) return undefined;
  const files = values["log-outputs"].filter((output) => !logStreams.has(output));
  if (files.length !== 1) refuse("enable-log-rotation", "requires exactly one file in --log-outputs");
  return values["log-rotation-config-json"];
}

export function warnOfUnusedAuditRotation(
  { settings, values, shown }: ParsedFlags,
  warnings: string[],
): void {
  const isFile = !["off", "stdout", "stderr"].includes(values["audit-log"]);
  if (settings.byFlag.has("audit-log-rotation-config-json") && !isFile)
    warnings.push(`${shown("audit-log-rotation-config-json")} has no effect: the audit log is not a file`);
}
