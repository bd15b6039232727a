/** Where the lines of the audit log go. */
import { messageOf } from "../errors";
import { Losses, type LogOutput } from "../log";
import { auditFileOf, type ServerOptions } from "../server-options";
import { LogFile } from "./log-file";
import { openLogOutputs } from "./log-outputs";

/** Undefined if the log is off. Throws an error with the reason when a file that was named cannot be opened. */
export function openAuditOutput(options: ServerOptions): LogOutput | undefined {
  const { auditLog, auditLogRotation } = options;
  const path = auditFileOf(options);
  if (path === undefined) return auditLog === "off" ? undefined : openLogOutputs([auditLog])[0];
  const open = () => new LogFile(path, auditLogRotation);
  // Nothing may be put into the data directory before the member has locked it.
  if (auditLog === "default") return openedAtFirstLine(open);
  try {
    return open();
  } catch (error) {
    throw new Error(`--audit-log ${path}: ${messageOf(error)}`, { cause: error });
  }
}

function openedAtFirstLine(open: () => LogFile): LogOutput {
  const beforeOpen = new Losses();
  let file: LogFile | undefined;
  return {
    isTerminal: false,
    get losses() {
      return file?.losses ?? beforeOpen;
    },
    write(text) {
      try {
        (file ??= open()).write(text);
      } catch (error) {
        beforeOpen.add(error);
        // So it is reported at once: the file may never open.
        beforeOpen.over();
      }
    },
  };
}
