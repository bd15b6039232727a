/**
 * The ctl commands `restore`, `edit` and `rename`. Each writes only if the keys have not changed since it read them.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pagesOf } from "../../client/pages";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { bytesOf } from "../framework/byte-text";
import { withProgress } from "../framework/progress";
import { catchInterrupts } from "./child";
import { badArguments, errorText } from "./failure";
import { quote } from "../framework/go-text";
import { prefixRange } from "./keys";
import type { Session } from "./session";
import { deleteOperation, putOperation, unchanged } from "./txn";

/** Limits for each transaction of a rename. They fit the server's default limits. */
const stepKeysMax = 64;
const stepBytesMax = 512 * 1024;
const newline = 0x0a;

async function read(session: Session, key: Uint8Array, revision = 0n): Promise<KeyValue | undefined> {
  return (await session.call("range", { key, revision })).kvs[0];
}

/**
 * Sets the key's value and keeps its lease. Throws if the key has changed since `current` was read. Returns the new
 * revision, or undefined if the key already had this value.
 */
async function replace(session: Session, key: Uint8Array, current: KeyValue | undefined, value: Uint8Array) {
  if (current !== undefined && Buffer.compare(current.value, value) === 0) return undefined;
  const { succeeded, header } = await session.call("txn", {
    compare: [unchanged(key, current?.modRevision ?? 0n)],
    success: [putOperation({ key, value, lease: current?.lease ?? 0n })],
  });
  if (!succeeded) throw new Error(`somebody else has changed ${quote(key)} meanwhile; nothing was written`);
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
  const key = bytesOf(
    session.exactly(1, "restore needs one key; for a snapshot there is keelson snapshot restore")[0],
  );
  const revision = session.line.number("rev");
  if (revision <= 0n)
    throw badArguments("restore needs --rev, the revision to go back to; history lists them");
  session.requireFormat("simple", "json");
  const current = await read(session, key);
  const past = await read(session, key, revision);
  if (past === undefined)
    throw new Error(`${quote(key)} did not exist at revision ${revision}; history lists its versions`);
  showWrite(session, key, "Restored", await replace(session, key, current, past.value));
}

async function runEditor(path: string): Promise<void> {
  const editor = process.env["EDITOR"] || process.env["VISUAL"] || "vi";
  // Ctrl+C typed in the editor must not end this process.
  catchInterrupts();
  // Runs through a shell, because $EDITOR may include arguments, as in "code --wait".
  const exitCode = await Bun.spawn(["/bin/sh", "-c", `trap : INT; ${editor} "$1"`, "sh", path], {
    stdio: ["inherit", "inherit", "inherit"],
  }).exited;
  if (exitCode !== 0) throw new Error(`the editor (${editor}) ended with ${exitCode}; nothing was written`);
}

export async function edit(session: Session): Promise<void> {
  const [name] = session.exactly(1, "edit needs one key");
  session.requireFormat("simple", "json");
  const key = bytesOf(name);
  const current = await read(session, key);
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
    await runEditor(path);
    if (!edited().equals(before)) revision = await replace(session, key, current, edited());
  } catch (error) {
    if (!edited().equals(before))
      throw new Error(`${errorText(session.explained(error))}; your text is in ${path}`, { cause: error });
    rmSync(folder, { recursive: true });
    throw error;
  }
  rmSync(folder, { recursive: true });
  showWrite(session, key, "Saved", revision);
}

function* stepsOf(kvs: readonly KeyValue[]): Generator<KeyValue[]> {
  let step: KeyValue[] = [];
  let bytes = 0;
  for (const kv of kvs) {
    // A renamed key appears four times in the transaction: its old and new names are each compared and written.
    const size = 4 * kv.key.length + kv.value.length;
    if (step.length === stepKeysMax || (step.length > 0 && bytes + size > stepBytesMax)) {
      yield step;
      step = [];
      bytes = 0;
    }
    step.push(kv);
    bytes += size;
  }
  if (step.length > 0) yield step;
}

/** Moves the keys in one transaction. Returns its revision. */
async function move(session: Session, kvs: readonly KeyValue[], from: string, to: string): Promise<bigint> {
  const moved = (key: Uint8Array) => Buffer.concat([bytesOf(to), key.subarray(bytesOf(from).length)]);
  const free = session.line.isOn("overwrite") ? [] : kvs.map(({ key }) => unchanged(moved(key), 0n));
  const { succeeded, header } = await session.call("txn", {
    compare: [...kvs.map(({ key, modRevision }) => unchanged(key, modRevision)), ...free],
    success: kvs.flatMap(({ key, value, lease }) => [
      putOperation({ key: moved(key), value, lease }),
      deleteOperation({ key }),
    ]),
  });
  if (!succeeded) throw new Error("somebody else has changed one of the keys meanwhile");
  return header!.revision;
}

export async function rename(session: Session): Promise<void> {
  const [from, to] = session.exactly(2, "rename needs the old key and the new one");
  session.requireFormat("simple", "json");
  const isPrefix = session.line.isOn("prefix");
  if (from === to) throw badArguments("the old key and the new one are the same");
  if (isPrefix && (from.startsWith(to) || to.startsWith(from)))
    throw badArguments("one prefix begins with the other; rename to a third one first");
  const rangeOf = (key: string) =>
    isPrefix ? prefixRange(key) : { key: bytesOf(key), rangeEnd: bytesOf("") };
  const [taken] = (await session.call("range", { ...rangeOf(to), keysOnly: true, limit: 1n })).kvs;
  if (taken !== undefined && !session.line.isOn("overwrite"))
    throw new Error(`${quote(taken.key)} exists already; --overwrite allows that`);
  const done = { renamed: 0, revision: 0n };
  let total = 0;
  await withProgress(async (report) => {
    for await (const { kvs, count } of pagesOf(await session.client(), rangeOf(from), session.limited)) {
      total ||= Number(count);
      for (const step of stepsOf(kvs)) {
        done.revision = await move(session, step, from, to);
        done.renamed += step.length;
        report(done.renamed, total);
      }
    }
  }).catch((error: unknown) => {
    if (done.renamed === 0) throw error;
    throw new Error(
      `${errorText(error)}; ${done.renamed} of ${total} keys are renamed, and --overwrite goes on with the rest`,
    );
  });
  if (total === 0) throw new Error(`there is no key ${isPrefix ? "below " : ""}${quote(from)}`);
  session.show({
    json: done,
    simple: () => [`Renamed ${total} ${total === 1 ? "key" : "keys"} at revision ${done.revision}`],
  });
}
