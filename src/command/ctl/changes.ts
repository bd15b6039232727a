/**
 * The ctl commands `restore` and `edit`. Each writes only if the keys have not changed since it read them.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isatty } from "node:tty";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { isTooLarge, txnOf, type Write } from "../../service/kv/batches";
import { planVersion, releasedLockText, withoutLeaseWarning } from "../../service/write-back/revert";
import { WriteBack } from "../../service/write-back/write-back";
import { brokenSyntax, describeFault } from "../../values/broken-syntax";
import { bytesOf } from "../framework/byte-text";
import { quote } from "../framework/go-text";
import { readLine } from "../framework/input";
import { complain, outputStream } from "../framework/output";
import { safe } from "../inspect/screen";
import { RemoteStore } from "../remote-store";
import { newerKeysLines } from "../restore/scope";
import { catchInterrupts } from "./child";
import { keysAt, type Pair } from "./comparison";
import { badArguments, errorText } from "./failure";
import { type Point, pointAt } from "./history-point";
import { type Session, warn } from "./session";
import { requireComplete, showDryRun } from "./steps";
import { tooLarge, undo, UndoStore } from "./undo";

const newline = 0x0a;

const conflict = (key: Uint8Array): Error =>
  new Error(`${quote(key)} was changed by another client; nothing was written`);

/** The write that sets a key's value and keeps its lease. Undefined if the key already has this value. */
function replacing(key: Uint8Array, current: KeyValue | undefined, value: Uint8Array): Write | undefined {
  if (current !== undefined && Buffer.compare(current.value, value) === 0) return undefined;
  return { key, value, lease: current?.lease ?? 0n, base: current?.modRevision ?? 0n };
}

/** Returns the new revision, if there is a write. Throws if the key has changed since it was read. */
async function commit(session: Session, write: Write | undefined): Promise<bigint | undefined> {
  if (write === undefined) return undefined;
  const { succeeded, header } = await session.call("txn", txnOf([write]));
  if (!succeeded) throw conflict(write.key);
  return header!.revision;
}

function showWrite(session: Session, key: Uint8Array, verb: string, revision: bigint | undefined): void {
  const changed = revision !== undefined;
  session.show({
    json: { key, changed, revision },
    simple: () => [changed ? `${verb} ${quote(key)} as revision ${revision}` : `${quote(key)} is unchanged`],
  });
}

export async function restore(session: Session): Promise<void> {
  const { line } = session;
  const [name] = session.exactly(
    1,
    'restore requires exactly one key or prefix; to restore a backup, use "keelson restore"',
  );
  if (/^0*$/.test(line.text("rev")))
    throw badArguments('restore requires --rev; run "keelson ctl history" to list the revisions of a key');
  session.requireFormat("simple", "json");
  const scope = { name, isPrefix: line.isOn("prefix") };
  const expected = line.given("if-mod-revision") === undefined ? undefined : line.number("if-mod-revision");
  if (scope.isPrefix || line.text("rev").includes("..")) {
    if (expected !== undefined)
      throw badArguments("--if-mod-revision cannot be combined with --prefix or --rev A..B");
    return undo(session, scope);
  }
  const key = bytesOf(name);
  const point = await pointAt(session, line.text("rev"), "--rev");
  const { kvs, header } = await session.call("range", { key });
  const [current] = kvs;
  if (expected !== undefined && expected !== (current?.modRevision ?? 0n))
    throw new Error(`${quote(key)} is not at revision ${expected}; nothing was written`);
  const { value: past } = await keysAt(session, scope, point).next();
  if (past === undefined)
    throw new Error(
      `${quote(key)} did not exist at revision ${point.revision}; run "keelson ctl history" to list its versions`,
    );
  await restoreVersion(session, past, current, [point, header!]);
  if (current !== undefined && current.lease !== past.lease)
    warn(
      `the key had ${past.lease === 0n ? "no" : "a different"} lease at revision ${point.revision}, and ` +
        `${current.lease === 0n ? "remains without one" : "keeps its current one"}; to restore the lease as well, pass --rev ${line.text("rev")}..`,
    );
}

async function restoreVersion(
  session: Session,
  past: Pair,
  current: KeyValue | undefined,
  points: readonly [Point, Point],
): Promise<void> {
  const { key } = past;
  const remote = new RemoteStore(session);
  const step = await planVersion(past, current?.modRevision ?? 0n, remote);
  if (step.skip === "lock") throw new Error(`cannot restore ${quote(key)}: ${releasedLockText}`);
  const steps = replacing(key, current, past.value) === undefined ? [] : [step];
  const forecast = await new WriteBack(remote).forecast(steps);
  const refusal = forecast.refusal;
  if (refusal !== undefined) throw new Error(`cannot restore ${quote(key)}: ${refusal}`);
  for (const note of forecast.notes) complain(safe(note));
  if (session.line.isOn("dry-run"))
    showDryRun(session, steps, {}, newerKeysLines({ kind: "key", name: Buffer.from(key) }, true));
  else {
    // The member would also restore the lease, which this form of the command must not do.
    const store = (step.lease ?? 0n) === past.lease ? new UndoStore(session, points) : remote;
    const tally = await new WriteBack(store).write(steps).catch((error: unknown) => {
      throw isTooLarge(error) ? tooLarge(key) : error;
    });
    if (tally.skipped > 0) throw conflict(key);
    showWrite(session, key, "Restored", tally.revision);
    requireComplete(tally, 0, "restored");
  }
  if (step.dropsLease === true) warn(withoutLeaseWarning);
}

async function runEditor(path: string): Promise<void> {
  const editor = process.env["EDITOR"] || process.env["VISUAL"] || "vi";
  // Ctrl+C typed in the editor must not end this process.
  catchInterrupts();
  // Runs through a shell, because $EDITOR may include arguments, as in "code --wait".
  const exitCode = await Bun.spawn(["/bin/sh", "-c", `trap : INT; ${editor} "$1"`, "sh", path], {
    stdio: ["inherit", "inherit", "inherit"],
  }).exited;
  if (exitCode !== 0)
    throw new Error(`the editor (${editor}) exited with code ${exitCode}; nothing was written`);
}

/** Warns if the value is no longer valid JSON or YAML. On a terminal, prompts whether to return to the editor. */
async function editsAgain(before: Uint8Array, after: Uint8Array): Promise<boolean> {
  const broken = await brokenSyntax(before, after);
  if (broken === undefined) return false;
  warn(`the value is no longer valid ${broken.format}: ${describeFault(broken)}`);
  if (!isatty(0)) return false;
  outputStream(2).write("[E]dit again, [s]ave anyway or [c]ancel? ");
  // The SIGINT handler for the editor is still installed, so Ctrl+C would not end the prompt without this.
  const interrupted = new Promise<undefined>((resolve) => process.once("SIGINT", () => resolve(undefined)));
  const answer = String((await Promise.race([readLine(), interrupted])) ?? "c").trim();
  if (/^c/i.test(answer)) throw new Error("canceled; nothing was written");
  return !/^s/i.test(answer);
}

export async function edit(session: Session): Promise<void> {
  const [name] = session.exactly(1, "edit requires exactly one key");
  session.requireFormat("simple", "json");
  const key = bytesOf(name);
  const [current] = (await session.call("range", { key })).kvs;
  const before = current?.value ?? Buffer.alloc(0);
  const folder = mkdtempSync(join(tmpdir(), "keelson-edit-"));
  // Use the key's last segment, such as "app.yaml", as the file name. Editors choose syntax highlighting by file name.
  const path = join(folder, /\w[\w.-]{0,63}$/.exec(name)?.[0] ?? "value");
  writeFileSync(path, before, { mode: 0o600 });
  const edited = () => {
    const bytes = readFileSync(path);
    // Drop the final newline that editors add.
    return bytes.at(-1) === newline && before.at(-1) !== newline ? bytes.subarray(0, -1) : bytes;
  };
  let revision: bigint | undefined;
  try {
    do await runEditor(path);
    while (await editsAgain(before, edited()));
    if (!edited().equals(before)) revision = await commit(session, replacing(key, current, edited()));
  } catch (error) {
    if (!edited().equals(before))
      throw new Error(`${errorText(session.explained(error))}; your changes are saved in ${path}`, {
        cause: error,
      });
    rmSync(folder, { recursive: true });
    throw error;
  }
  rmSync(folder, { recursive: true });
  showWrite(session, key, "Saved", revision);
}
