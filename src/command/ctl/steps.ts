/** Previews, confirms and applies the writes of the commands that change many keys. */
import { refusals, StoreError } from "../../base/errors";
import { countOf, plural } from "../../base/text/format";
import { unchanged } from "../../bulk/store";
import type { RangeResponse, TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import {
  isTooLarge,
  protectedAmong,
  type Tally,
  withinRate,
  type Write,
  writeAll,
} from "../../service/kv/batches";
import { confirmationOf, confirmedBy } from "../../state/safeguards/protected-prefixes";
import { bytesOf } from "../framework/byte-text";
import { confirm } from "../framework/confirm";
import { complain } from "../framework/output";
import { quote } from "../framework/go-text";
import { withProgress } from "../framework/progress";
import type { Pair } from "./comparison";
import { errorText } from "./failure";
import { confirmation } from "./keys";
import type { Session } from "./session";
import { deleteOperation } from "./txn";

const previewedKeysMax = 20;

/** Reads one batch of keys in one transaction. */
export async function readAll(
  session: Session,
  keys: readonly Uint8Array[],
  keysOnly: boolean,
): Promise<(Pair | undefined)[]> {
  const success = keys.map((key) => ({
    request: { case: "requestRange" as const, value: { key, keysOnly } },
  }));
  const { responses } = await withinRate(() => session.call("txn", { success }));
  return responses.map(({ response }) => (response.value as RangeResponse).kvs[0]);
}

/**
 * Applies the writes with a progress bar, and returns the last revision. An error says how many keys were written. A key
 * that another client has changed is skipped if `skipsModified` is set, and is an error otherwise.
 */
export function applyAll(
  session: Session,
  writes: Iterable<Write> | AsyncIterable<Write>,
  tally: Tally,
  {
    total,
    verb,
    skipsModified = false,
    advice = "",
    writeLarge,
    write = writeAll,
  }: {
    total: number;
    verb: string;
    skipsModified?: boolean;
    advice?: string;
    /** Writes a key that is too large to send. Returns the revision, or undefined if the key has been changed. */
    writeLarge?: (key: Uint8Array) => Promise<bigint | undefined>;
    write?: typeof writeAll;
  },
): Promise<bigint> {
  let revision = 0n;
  async function revisionOf(txn: TxnRequest): Promise<bigint | undefined> {
    try {
      const { succeeded, header } = await session.call("txn", txn);
      return succeeded ? header!.revision : undefined;
    } catch (error) {
      const { request } = txn.success[0]!;
      const isSinglePut = txn.success.length === 1 && request.case === "requestPut";
      if (writeLarge === undefined || !isSinglePut || !isTooLarge(error)) throw error;
      return writeLarge(request.value.key);
    }
  }
  const commit = async (txn: TxnRequest): Promise<boolean> => {
    const writtenAt = await revisionOf(txn);
    if (writtenAt === undefined && !skipsModified) throw new Error("another client changed one of the keys");
    // Concurrent transactions can be answered in any order.
    if (writtenAt !== undefined && writtenAt > revision) revision = writtenAt;
    return writtenAt !== undefined;
  };
  return withProgress((report) => write(writes, commit, tally, () => report(tally.written, total))).then(
    () => revision,
    (cause: unknown) => {
      if (tally.written === 0) throw cause;
      const done = `${countOf(tally.written)} of ${plural(total, "key")} were ${verb}`;
      throw new Error(`${errorText(cause)}; ${done}${advice || " before this error"}`, { cause });
    },
  );
}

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
