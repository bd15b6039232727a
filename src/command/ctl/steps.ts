/** Previews, confirms and applies the writes of the commands that change many keys. */
import { refusals, StoreError } from "../../base/errors";
import { countOf, plural } from "../../base/text/format";
import { unchanged } from "../../bulk/store";
import { withinRate } from "../../client/within-rate";
import { type Many, protectedAmong, type Write } from "../../service/kv/batches";
import type { Store } from "../../service/write-back/store";
import { objectWarnings, type Tally } from "../../service/write-back/tally";
import type { Step } from "../../service/write-back/step";
import { WriteBack } from "../../service/write-back/write-back";
import { confirmationOf, confirmedBy } from "../../state/safeguards/protected-prefixes";
import { bytesOf } from "../framework/byte-text";
import { confirm } from "../framework/confirm";
import { complain } from "../framework/output";
import { quote } from "../framework/go-text";
import { withProgress } from "../framework/progress";
import { Failure } from "../framework/failure";
import { safe } from "../inspect/screen";
import { errorText } from "./failure";
import { confirmation } from "./keys";
import type { Session } from "./session";
import { deleteOperation } from "./txn";

const previewedKeysMax = 20;

/** The exit code if keys were skipped, as in `keelson restore`. */
const skippedExitCode = 3;

interface ApplyOptions {
  readonly total: number;
  readonly verb: string;
  /** Whether a key that another client has changed is skipped, instead of being an error. */
  readonly skipsModified?: boolean;
  readonly advice?: string;
  readonly ignoresObjects?: boolean;
}

/** Applies the steps with a progress bar. An error says how many keys were written. */
export function applyAll(
  store: Store,
  steps: Many<Step>,
  { total, verb, skipsModified = false, advice = "", ignoresObjects = false }: ApplyOptions,
): Promise<Tally> {
  return withProgress(async (report) => {
    const run: WriteBack = new WriteBack(store, {
      ignoresObjects,
      onProgress() {
        if (!skipsModified && run.tally.groups.modified.count > 0)
          throw new Error("another client changed one of the keys");
        report(run.tally.written, total);
      },
    });
    try {
      return await run.write(steps);
    } catch (cause) {
      if (run.tally.written === 0) throw cause;
      const done = `${countOf(run.tally.written)} of ${plural(total, "key")} were ${verb}`;
      throw new Error(`${errorText(cause)}; ${done}${advice || " before this error"}`, { cause });
    }
  });
}

/** Fails with exit code 3 if keys were skipped, or controllers must be restarted. `skipped` is the number of wanted keys that were not written. */
export function requireComplete(tally: Tally, skipped: number, verb: string): void {
  const warnings = objectWarnings(tally.objectsResult);
  for (const warning of warnings) complain(safe(warning));
  if (skipped > 0) throw new Failure(skippedExitCode, `${plural(skipped, "key")} could not be ${verb}`);
  if (warnings.length > 0) throw new Failure(skippedExitCode, "Kubernetes controllers must be restarted");
}

/** The steps that a forecast does not skip. */
export const writesAmong = (steps: readonly Step[], forecast: Tally): Step[] =>
  steps.filter(({ key, skip }) => skip === undefined && !forecast.isWithheld(key));

const actionOf = ({ value, base }: Write): string =>
  value === undefined ? "delete" : base === 0n ? "add" : "change";

/** The first writes, one per line. */
function previewOf(writes: readonly Write[]): string[] {
  const lines = writes.slice(0, previewedKeysMax).map((write) => `${actionOf(write)} ${quote(write.key)}`);
  return writes.length > lines.length
    ? [...lines, `... and ${plural(writes.length - lines.length, "more key")}`]
    : lines;
}

/** Prints all writes of a dry run, followed by `notes`. */
export function showDryRun(
  session: Session,
  writes: readonly Write[],
  figures: object = {},
  notes: readonly string[] = [],
): void {
  const changes = writes.map((write) => ({ action: actionOf(write), key: write.key }));
  session.show({
    json: { dryRun: true, ...figures, changes },
    simple: () => [
      ...changes.map(({ action, key }) => `${action} ${quote(key)}`),
      ...notes,
      "Dry run: nothing was changed",
    ],
  });
}

/**
 * Throws if `writes` would delete a key under a protected prefix that was not confirmed. The server checks only range
 * deletes. So this sends one for `range`, in a transaction whose condition is always false, and the error lists the
 * protected prefixes.
 */
export async function checkProtection(
  session: Session,
  range: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array },
  writes: Iterable<Write> | AsyncIterable<Write>,
): Promise<void> {
  const probe = { compare: [unchanged(range.key, -1n)], success: [deleteOperation(range)] };
  const start = `${refusals.protectedPrefix.text}: `;
  try {
    await withinRate(() => session.call("txn", probe, { ...session.limited, ...confirmation(session.line) }));
  } catch (error) {
    if (!(error instanceof StoreError) || !error.message.startsWith(start)) throw error;
    const listed = error.message
      .slice(start.length)
      .split(",")
      .map((one) => [...confirmedBy(one)].at(-1)!);
    const needed = await protectedAmong(listed, writes);
    const given = new Set(session.line.all("confirm").map((prefix) => bytesOf(prefix).toString("latin1")));
    if (needed.some((prefix) => !given.has(prefix)))
      throw new StoreError(error.code, start + confirmationOf(needed));
  }
}

/** Shows the first writes on standard error, and prompts unless `--yes` was passed. */
export async function confirmWrites(
  session: Session,
  writes: readonly Write[],
  question: string,
  notes: readonly string[] = [],
): Promise<void> {
  if (session.line.isOn("yes")) return;
  for (const line of [...previewOf(writes), ...notes]) complain(line);
  await confirm({}, question);
}
