/**
 * Snapshots that members keep in their data directories. Any member can take, list, read, verify and remove snapshots
 * on any other member. The files are in etcd's snapshot format, unless an earlier Keelson release wrote them.
 */
import { type Static, type TSchema, Type } from "@sinclair/typebox";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, renameSync } from "node:fs";
import { mkdir, open, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import { hex16, type MemberId } from "../../base/ids";
import type { Member } from "../../member/member";
import { decodeJson, encodeJson, HexId, oneOf } from "../../member/requests/peer-json";
import { DatabaseFullError } from "../../storage/jobs/job-thread";
import type { PinnedSnapshot } from "../../storage/jobs/pinned-snapshot";
import { refuseWithoutSpace } from "../../storage/jobs/free-space";
import type { JobContext } from "../jobs";
import type { Call } from "../../api/call";
import { thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import { TemporarySnapshots } from "./temporary-snapshots";
import { noteDownload } from "../status/last-backup";
import { answerOf } from "../status/other-member";

const folderName = "snapshots";
const digestBytes = 32;
/** The maximum number of snapshot bytes that one `read` call returns. */
const pieceBytesMax = 256 * 1024;
const hashPieceBytes = 1024 ** 2;
/** Timeout for taking or checking a snapshot on another member, which takes minutes for many gigabytes. */
const longCallTimeoutMs = 30 * 60_000;
const shortCallTimeoutMs = 10_000;
const namePattern = /^([0-9a-f]{16})-(\d{8}T\d{6}Z)-r(\d{1,16})(?:-\d{1,4})?$/;

/** The properties of a snapshot. They are stored beside it, in a JSON file. */
const InfoShape = Type.Object({
  name: Type.String(),
  /** The member that has the snapshot, as 16 hexadecimal digits. */
  member: Type.String(),
  revision: Type.Number(),
  appliedIndex: Type.Number(),
  /** The size of the whole file. */
  bytes: Type.Number(),
  /** The SHA-256 of the file without its trailing 32-byte digest, in hexadecimal. */
  sha256: Type.String(),
  /** The SHA-256 of the whole file, as `sha256sum` prints it. Absent for snapshots of earlier releases. */
  fileSha256: Type.Optional(Type.String()),
  takenAtMs: Type.Number(),
});
export type SnapshotInfo = Readonly<Static<typeof InfoShape>>;

const VerdictShape = Type.Object({
  name: Type.String(),
  sound: Type.Boolean(),
  problem: Type.Optional(Type.Union([Type.String(), Type.Undefined()])),
});
type SnapshotVerdict = Readonly<Static<typeof VerdictShape>>;

/**
 * Returns the id of the member that stores a snapshot. The snapshot's name starts with that id. Undefined for an
 * invalid name.
 */
function snapshotOwner(name: string): MemberId | undefined {
  const found = namePattern.exec(name);
  return found === null ? undefined : BigInt(`0x${found[1]}`);
}

const named = { name: Type.String() };
/** An id chosen by the requesting member, with which it can poll or cancel a "take" or "verify" request. */
const work = Type.Optional(Type.String());
const QuestionShape = Type.Union([
  Type.Object({ ask: Type.Literal("list") }),
  /** For `keep` and `before` see {@link Snapshots.take}. */
  Type.Object({
    ask: Type.Literal("take"),
    work,
    keep: Type.Optional(Type.Boolean()),
    before: Type.Optional(HexId),
  }),
  Type.Object({ ask: Type.Literal("verify"), ...named, work }),
  Type.Object({ ask: oneOf("progress", "give-up"), work: Type.String() }),
  Type.Object({ ask: oneOf("info", "remove"), ...named }),
  Type.Object({
    ask: Type.Literal("read"),
    ...named,
    offset: Type.Integer({ minimum: 0 }),
    length: Type.Integer({ minimum: 0 }),
  }),
]);
type Question = Static<typeof QuestionShape>;

const ProgressShape = Type.Object({ done: Type.Number(), total: Type.Number() });
type Progress = Static<typeof ProgressShape>;

/** JSON has no `undefined`, so a missing value is sent as null. */
function orNull<Shape extends TSchema>(shape: Shape) {
  return Type.Union([shape, Type.Null()]);
}

const noSpaceCodes: ReadonlySet<string> = new Set(["ENOSPC", "EDQUOT"]);
const method = "snapshots";
/** Interval between two requests for another member's progress. */
const progressEveryMs = 100;

/** A "take" or "verify" job that another member requested. That member can poll the job's progress or cancel it. */
class AskedWork extends PlainCall implements JobContext {
  at: Progress | undefined;

  constructor() {
    super(thisMember);
  }

  progress(done: number, total: number): void {
    this.at = { done, total };
  }
}

/** Syncs a folder, so that renames and deletions in it survive a power failure. */
async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, "r");
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}

export class Snapshots {
  readonly #member: Member;
  readonly #directory: string;
  readonly #wallMs: () => number;
  readonly #passing: TemporarySnapshots;
  /** The running "take" and "verify" requests of other members, by their `work` id. */
  readonly #asked = new Map<string, AskedWork>();
  /** The total size of the snapshots being written, for the check of free disk space. */
  #writingBytes = 0;

  constructor(member: Member, wallMs: () => number) {
    this.#member = member;
    this.#directory = join(member.options.dataDirectory, folderName);
    this.#wallMs = wallMs;
    this.#passing = new TemporarySnapshots(member);
    this.#removeUnfinished();
    member.calls.answer(method, async (_from, body) => {
      const question = decodeJson(QuestionShape, body);
      if (question.ask === "read") return this.#read(question.name, question.offset, question.length);
      return encodeJson((await this.#handle(question)) ?? null);
    });
  }

  /** Removes snapshots that a crash left incomplete. A complete one has both a .snapshot and a .json file. */
  #removeUnfinished(): void {
    let files: string[];
    try {
      files = readdirSync(this.#directory);
    } catch {
      // The folder does not exist yet.
      return;
    }
    const present = new Set(files);
    for (const file of files) {
      const unfinished =
        file.endsWith(".tmp") ||
        (file.endsWith(".snapshot") && !present.has(`${file.slice(0, -9)}.json`)) ||
        (file.endsWith(".json") && !present.has(`${file.slice(0, -5)}.snapshot`));
      if (unfinished) rm(join(this.#directory, file), { force: true }).catch(() => {});
    }
  }

  /**
   * Takes a snapshot on the given member. If the job is canceled, removes the snapshot and throws.
   * If `keep` is false, the snapshot is temporary: it uses no disk space, is not listed, and expires if nobody reads
   * it.
   * If `before` is the id of a restore, the snapshot contains the state that the restore replaced.
   */
  async take(member: MemberId, job: JobContext, keep = true, before?: string): Promise<SnapshotInfo> {
    let taken: SnapshotInfo | undefined;
    try {
      taken =
        member === this.#member.id
          ? await this.#take(keep, before, job)
          : await this.#followed(
              member,
              InfoShape,
              (work) => ({ ask: "take", work, keep, ...(before === undefined ? {} : { before }) }),
              job,
            );
    } catch (error) {
      if (!job.canceled) throw error;
    }
    if (taken !== undefined && !job.canceled) return taken;
    // The job was canceled too late to stop the snapshot, so remove it.
    if (taken !== undefined) await this.remove(taken.name, job);
    throw new StoreError(GrpcCode.canceled, "given up; what was taken is removed");
  }

  /** Runs a "take" or "verify" job on another member and polls its progress. Canceling `context` cancels that job. */
  async #followed<Shape extends TSchema>(
    to: MemberId,
    shape: Shape,
    questionOf: (work: string) => Question,
    context: JobContext,
  ): Promise<Static<Shape>> {
    const work = String(this.#member.randomId());
    let over = false;
    const outcome = this.#ask(to, shape, questionOf(work), longCallTimeoutMs).finally(() => {
      over = true;
    });
    const follow = async (): Promise<void> => {
      for (;;) {
        await Promise.race([outcome, this.#member.pause(progressEveryMs)]);
        if (over || this.#member.stopping) return;
        const question: Question = { ask: "progress", work };
        const at = await this.#ask(to, orNull(ProgressShape), question, shortCallTimeoutMs);
        if (at !== null && !over) context.progress(at.done, at.total);
      }
    };
    // Errors here do not matter: even if the progress cannot be read or the cancellation
    // fails, the work itself may finish.
    follow().catch(() => {});
    context.onCancel(() => {
      this.#ask(to, Type.Null(), { ask: "give-up", work }, shortCallTimeoutMs).catch(() => {});
    });
    return outcome;
  }

  /**
   * Runs a "take" or "verify" job for another member. The job is registered under `name`, so that the other member can
   * poll its progress or cancel it.
   */
  async #named<Outcome>(
    name: string | undefined,
    perform: (context: JobContext) => Promise<Outcome>,
  ): Promise<Outcome> {
    const work = new AskedWork();
    if (name === undefined) return perform(work);
    this.#asked.set(name, work);
    try {
      return await perform(work);
    } finally {
      this.#asked.delete(name);
    }
  }

  /**
   * Lists the snapshots of all members that answer, newest first. Members for which
   * `silentNow` returns true are not asked.
   */
  async list(
    _call: Call,
    timeoutMs = shortCallTimeoutMs,
    silentNow: (member: string) => boolean = () => false,
  ): Promise<{ readonly snapshots: readonly SnapshotInfo[]; readonly silent: readonly string[] }> {
    const silent: string[] = [];
    const lists = await Promise.all(
      this.#member.state.members().map(async ({ ID }) => {
        const id = hex16(ID);
        try {
          if (!silentNow(id)) return await this.#ask(ID, Type.Array(InfoShape), { ask: "list" }, timeoutMs);
        } catch {
          // A member that does not answer is reported as silent.
        }
        silent.push(id);
        return [];
      }),
    );
    const snapshots = lists.flat().sort((a, b) => b.takenAtMs - a.takenAtMs || (a.name < b.name ? -1 : 1));
    return { snapshots, silent };
  }

  /** Lists the snapshots of this member only. */
  own(_call: Call): Promise<readonly SnapshotInfo[]> {
    return this.#list();
  }

  /** Returns the properties of a snapshot. Undefined if there is none with this name. */
  async info(name: string, _call: Call, timeoutMs = shortCallTimeoutMs): Promise<SnapshotInfo | undefined> {
    const question: Question = { ask: "info", name };
    return (await this.#ask(this.#ownerOf(name), orNull(InfoShape), question, timeoutMs)) ?? undefined;
  }

  /** Reads from `offset`. Returns at most `length` bytes, and at most `pieceBytesMax`. */
  read(name: string, offset: number, length: number, _call: Call): Promise<Uint8Array> {
    const owner = this.#ownerOf(name);
    const piece = Math.min(length, pieceBytesMax);
    if (owner === this.#member.id) return this.#read(name, offset, piece);
    const question: Question = { ask: "read", name, offset, length: piece };
    return answerOf(this.#member.call(owner, method, encodeJson(question), shortCallTimeoutMs));
  }

  verify(name: string, job: JobContext): Promise<SnapshotVerdict> {
    if (this.#ownerOf(name) === this.#member.id) return this.#verify(name, job);
    return this.#followed(this.#ownerOf(name), VerdictShape, (work) => ({ ask: "verify", name, work }), job);
  }

  /** Removes a snapshot. Returns false if there is none with this name. */
  remove(name: string, _call: Call): Promise<boolean> {
    return this.#ask(this.#ownerOf(name), Type.Boolean(), { ask: "remove", name }, shortCallTimeoutMs);
  }

  #ownerOf(name: string): MemberId {
    const owner = snapshotOwner(name);
    if (owner === undefined) throw new StoreError(GrpcCode.invalidArgument, "this is no name of a snapshot");
    if (!this.#member.state.members().some(({ ID }) => ID === owner)) throw refuse("memberNotFound");
    return owner;
  }

  async #ask<Shape extends TSchema>(
    to: MemberId,
    shape: Shape,
    question: Question,
    timeoutMs: number,
  ): Promise<Static<Shape>> {
    const answer = await answerOf(this.#member.call(to, method, encodeJson(question), timeoutMs));
    return decodeJson(shape, answer);
  }

  #handle(question: Exclude<Question, { ask: "read" }>): Promise<unknown> {
    switch (question.ask) {
      case "take":
        return this.#named(question.work, (context) =>
          this.#take(question.keep ?? true, question.before, context),
        );
      case "progress":
        return Promise.resolve(this.#asked.get(question.work)?.at);
      case "give-up":
        this.#asked.get(question.work)?.cancel();
        return Promise.resolve();
      case "list":
        return this.#list();
      case "info":
        return this.#info(question.name);
      case "remove":
        return this.#remove(question.name);
      case "verify":
        return this.#named(question.work, (context) => this.#verify(question.name, context));
    }
  }

  #path(name: string, ending: "snapshot" | "json" | "tmp"): string {
    if (!namePattern.test(name))
      throw new StoreError(GrpcCode.invalidArgument, "this is no name of a snapshot");
    return join(this.#directory, `${name}.${ending}`);
  }

  async #take(keep: boolean, before: string | undefined, context: JobContext): Promise<SnapshotInfo> {
    const takenAtMs = this.#wallMs();
    const describe = (
      { revision, appliedIndex, bytes }: Pick<SnapshotInfo, "revision" | "appliedIndex" | "bytes">,
      digest: Uint8Array,
    ): SnapshotInfo => {
      const member = hex16(this.#member.id);
      const stamp = new Date(takenAtMs).toISOString().replace(/[-:]|\.\d+/g, "");
      return {
        name: this.#freeName(`${member}-${stamp}-r${revision}`),
        member,
        revision,
        appliedIndex,
        bytes,
        sha256: Buffer.from(digest).toString("hex"),
        takenAtMs,
      };
    };
    const { snapshots } = this.#member;
    const onCancel = (listener: () => void) => context.onCancel(listener);
    const pin = () =>
      before === undefined ? snapshots.pin(onCancel) : snapshots.pinBefore(before, onCancel);
    if (!keep) return this.#passing.take(pin, describe, context);
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const scratch = join(this.#directory, `taking-${takenAtMs}-${this.#member.randomId()}.tmp`);
    const written = [scratch];
    try {
      const snapshot = await pin();
      const { digest, fileSha256 } = await this.#write(snapshot, scratch, context);
      const info = { ...describe(snapshot, digest), fileSha256 };
      // The rename is synchronous, so that no other snapshot can take the name that `describe` just chose. The snapshot
      // counts as complete only once its JSON file exists too.
      renameSync(scratch, this.#path(info.name, "snapshot"));
      for (const ending of ["json", "snapshot", "tmp"] as const) written.push(this.#path(info.name, ending));
      await writeFile(this.#path(info.name, "tmp"), JSON.stringify(info), { flush: true, mode: 0o600 });
      await rename(this.#path(info.name, "tmp"), this.#path(info.name, "json"));
      await syncFolder(this.#directory);
      return info;
    } catch (error) {
      for (const path of written) await rm(path, { force: true });
      if (this.#member.stopping) throw refuse("stopped");
      const { code } = error as { code?: unknown };
      if (!(error instanceof DatabaseFullError) && !noSpaceCodes.has(String(code))) throw error;
      throw new StoreError(GrpcCode.resourceExhausted, `no room for a snapshot: ${messageOf(error)}`);
    }
  }

  async #write(
    snapshot: PinnedSnapshot,
    path: string,
    context: JobContext,
  ): Promise<{ digest: Uint8Array; fileSha256: string }> {
    this.#writingBytes += snapshot.bytes;
    try {
      // Leave room for the next database checkpoint too. Without that room the member would refuse client
      // writes.
      refuseWithoutSpace(this.#directory, this.#writingBytes + this.#member.housekeeping.checkpointBytes);
      const digest = await snapshot.writeFile(path, (done, total) => context.progress(done, total));
      return { digest, fileSha256: await snapshot.fileSha256() };
    } finally {
      this.#writingBytes -= snapshot.bytes;
      snapshot.close();
    }
  }

  #freeName(wanted: string): string {
    for (let number = 1; ; number++) {
      const name = number === 1 ? wanted : `${wanted}-${number}`;
      if (!existsSync(this.#path(name, "snapshot")) && this.#passing.info(name) === undefined) return name;
    }
  }

  async #list(): Promise<SnapshotInfo[]> {
    const files = await readdir(this.#directory).catch(() => [] as string[]);
    const names = files.filter((file) => file.endsWith(".json")).map((file) => file.slice(0, -5));
    const infos = await Promise.all(names.map((name) => this.#info(name)));
    return infos.filter((info) => info !== undefined);
  }

  async #info(name: string): Promise<SnapshotInfo | undefined> {
    if (!namePattern.test(name)) return undefined;
    const passing = this.#passing.info(name);
    if (passing !== undefined) return passing;
    try {
      return JSON.parse(await readFile(this.#path(name, "json"), "utf8")) as SnapshotInfo;
    } catch {
      return undefined;
    }
  }

  async #read(name: string, offset: number, length: number): Promise<Uint8Array> {
    const info = this.#passing.info(name);
    const passing = this.#passing.read(name, offset, Math.min(length, pieceBytesMax));
    if (passing !== undefined) {
      const piece = await passing;
      if (offset + piece.length === info?.bytes) await noteDownload(this.#member.options.dataDirectory, info);
      return piece;
    }
    const file = await open(this.#path(name, "snapshot"), "r");
    try {
      const bytes = Buffer.allocUnsafe(Math.min(length, pieceBytesMax));
      const { bytesRead } = await file.read(bytes, 0, bytes.length, offset);
      return bytes.subarray(0, bytesRead);
    } finally {
      await file.close();
    }
  }

  /** Reads the whole file and checks that it ends with the SHA-256 of everything before. */
  async #verify(name: string, context: Pick<JobContext, "progress" | "canceled">): Promise<SnapshotVerdict> {
    const info = await this.#info(name);
    if (info === undefined) throw new StoreError(GrpcCode.notFound, "there is no such snapshot");
    if (this.#passing.info(name) !== undefined) {
      throw new StoreError(
        GrpcCode.failedPrecondition,
        "it is not kept here: check the file that you download",
      );
    }
    const hash = createHash("sha256");
    const file = await open(this.#path(name, "snapshot"), "r");
    try {
      const { size } = await file.stat();
      const problem = (text: string | undefined): SnapshotVerdict => ({
        name,
        sound: text === undefined,
        problem: text,
      });
      if (size !== info.bytes) return problem(`it has ${size} bytes where ${info.bytes} were written`);
      const piece = Buffer.allocUnsafe(hashPieceBytes);
      for (let offset = 0; offset < size - digestBytes;) {
        const { bytesRead } = await file.read(
          piece,
          0,
          Math.min(piece.length, size - digestBytes - offset),
          offset,
        );
        if (bytesRead === 0) return problem("it ended early");
        hash.update(piece.subarray(0, bytesRead));
        offset += bytesRead;
        context.progress(offset, size - digestBytes);
        if (context.canceled || this.#member.stopping) throw refuse("canceled");
        await this.#member.yield();
      }
      const end = Buffer.alloc(digestBytes);
      await file.read(end, 0, digestBytes, size - digestBytes);
      const digest = hash.digest();
      if (!digest.equals(end) || digest.toString("hex") !== info.sha256) {
        return problem("its content is not what was written");
      }
      return problem(undefined);
    } finally {
      await file.close();
    }
  }

  async #remove(name: string): Promise<boolean> {
    if (this.#passing.remove(name)) return true;
    if ((await this.#info(name)) === undefined) return false;
    // Delete the JSON file first. After a crash here, the next start sees an incomplete snapshot and removes
    // the rest.
    await rm(this.#path(name, "json"), { force: true });
    await rm(this.#path(name, "snapshot"), { force: true });
    await syncFolder(this.#directory);
    return true;
  }
}
