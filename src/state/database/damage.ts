/** The error for stored data that differ from what was written. */
import { keepData } from "../../base/text/keep-data";
import { ExplainedError } from "../../base/explained-error";

/** Database rows are altered, missing or inconsistent. The message names the damage and says what to do. */
export class DamagedStateError extends ExplainedError {
  override readonly name = "DamagedStateError";

  constructor(readonly what: string) {
    super({
      problem: `the state database is damaged: ${what}`,
      advice:
        "No damaged data was returned to clients. Check the disk, then remove this member and add it again, or " +
        `restore a backup with --restore-from if it is the only one. ${keepData}`,
    });
  }
}

/** Whether an error says that rows or SQLite's pages are damaged. */
export function isDamage(error: unknown): error is Error {
  const { code } = Object(error) as { code?: unknown };
  return error instanceof DamagedStateError || /^SQLITE_(?:CORRUPT|NOTADB)/.test(String(code));
}
