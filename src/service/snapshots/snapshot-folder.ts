/**
 * The snapshots in a member's data directory. Each is a file in etcd's snapshot format (unless an earlier release wrote
 * it) and a JSON file with its properties. It is complete only when both exist.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, renameSync } from "node:fs";
import { mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { attempt } from "../../base/attempt";
import type { DataKeys } from "../../base/crypto/data-keys";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import { syncFolder } from "../../destination/folder-files";
import { snapshotsFolderName } from "../../member/encryption/files";
import type { MemberWith } from "../../member/member";
import { BadSnapshot } from "../../storage/bad-snapshot";
import { ContentReader } from "../../storage/encryption/content-reader";
import { refuseWithoutSpace } from "../../storage/jobs/free-space";
import { DatabaseFullError } from "../../storage/jobs/job-thread";
import type { PinnedSnapshot } from "../../storage/ports";
import type { JobContext } from "../jobs";
import { isSnapshotName, type SnapshotInfo, type SnapshotVerdict } from "./snapshot-info";

const digestBytes = 32;
const hashPieceBytes = 1024 ** 2;
const noSpaceCodes: ReadonlySet<string> = new Set(["ENOSPC", "EDQUOT"]);

/** A running member, or what a starting one has instead. */
interface FolderOwner extends Pick<MemberWith<"requests">, "stopping" | "randomId" | "yield"> {
  readonly options: { readonly dataDirectory: string };
  readonly storage: {
    readonly encryption: { readonly keys: DataKeys };
    readonly housekeeping: { readonly checkpointBytes: number };
  };
}

export class SnapshotFolder {
  readonly #directory: string;
  /** The total size of the snapshots being written, for the check of free disk space. */
  #writingBytes = 0;

  constructor(private readonly member: FolderOwner) {
    this.#directory = join(member.options.dataDirectory, snapshotsFolderName);
    this.#removeUnfinished();
  }

  /** Removes snapshots that a crash left incomplete. */
  #removeUnfinished(): void {
    // The folder may not exist yet.
    const files = attempt(() => readdirSync(this.#directory)) ?? [];
    const present = new Set(files);
    for (const file of files) {
      const unfinished =
        file.endsWith(".tmp") ||
        (file.endsWith(".snapshot") && !present.has(`${file.slice(0, -9)}.json`)) ||
        (file.endsWith(".json") && !present.has(`${file.slice(0, -5)}.snapshot`));
      // If this fails, the next start tries again.
      if (unfinished) rm(join(this.#directory, file), { force: true }).catch(() => {});
    }
  }

  #path(name: string, ending: "snapshot" | "json" | "tmp"): string {
    if (!isSnapshotName(name)) throw new StoreError(GrpcCode.invalidArgument, "invalid snapshot name");
    return join(this.#directory, `${name}.${ending}`);
  }

  has(name: string): boolean {
    return existsSync(this.#path(name, "snapshot"));
  }

  /** Writes a snapshot. `describe` builds its name and properties once its SHA-256 is known. */
  async take(
    pin: () => Promise<PinnedSnapshot>,
    describe: (snapshot: PinnedSnapshot, digest: Uint8Array) => SnapshotInfo,
    context: Pick<JobContext, "progress">,
  ): Promise<SnapshotInfo> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const scratch = join(this.#directory, `taking-${this.member.randomId()}.tmp`);
    const written = [scratch];
    try {
      const snapshot = await pin();
      const { digest, fileSha256 } = await this.#write(snapshot, scratch, context);
      const info = { ...describe(snapshot, digest), fileSha256 };
      // The rename is synchronous, so that no other snapshot can take the name that `describe` just chose.
      renameSync(scratch, this.#path(info.name, "snapshot"));
      for (const ending of ["json", "snapshot", "tmp"] as const) written.push(this.#path(info.name, ending));
      await writeFile(this.#path(info.name, "tmp"), JSON.stringify(info), { flush: true, mode: 0o600 });
      await rename(this.#path(info.name, "tmp"), this.#path(info.name, "json"));
      await syncFolder(this.#directory);
      return info;
    } catch (error) {
      for (const path of written) await rm(path, { force: true });
      if (this.member.stopping) throw refuse("stopped");
      const { code } = error as { code?: unknown };
      if (!(error instanceof DatabaseFullError) && !noSpaceCodes.has(String(code))) throw error;
      throw new StoreError(
        GrpcCode.resourceExhausted,
        `not enough disk space for a snapshot: ${messageOf(error)}`,
      );
    }
  }

  async #write(
    snapshot: PinnedSnapshot,
    path: string,
    context: Pick<JobContext, "progress">,
  ): Promise<{ digest: Uint8Array; fileSha256: string }> {
    this.#writingBytes += snapshot.bytes;
    try {
      // Without space for the next database checkpoint, the member would refuse client writes.
      refuseWithoutSpace(
        this.#directory,
        this.#writingBytes + this.member.storage.housekeeping.checkpointBytes,
      );
      const digest = await snapshot.writeFile(path, (done, total) => context.progress(done, total));
      return { digest, fileSha256: await snapshot.fileSha256() };
    } finally {
      this.#writingBytes -= snapshot.bytes;
      snapshot.close();
    }
  }

  async list(): Promise<SnapshotInfo[]> {
    const files = await readdir(this.#directory).catch(() => [] as string[]);
    const names = files.filter((file) => file.endsWith(".json")).map((file) => file.slice(0, -5));
    const infos = await Promise.all(names.map((name) => this.info(name)));
    return infos.filter((info) => info !== undefined);
  }

  async info(name: string): Promise<SnapshotInfo | undefined> {
    try {
      return JSON.parse(await readFile(this.#path(name, "json"), "utf8")) as SnapshotInfo;
    } catch {
      return undefined;
    }
  }

  async read(name: string, offset: number, length: number): Promise<Uint8Array> {
    await using file = await this.#open(name);
    return await file.read(offset, length);
  }

  #open(name: string): Promise<ContentReader> {
    return ContentReader.open(this.#path(name, "snapshot"), this.member.storage.encryption.keys);
  }

  /** Reads the whole file and checks that it ends with the SHA-256 of everything before. */
  async verify(info: SnapshotInfo, context: JobContext): Promise<SnapshotVerdict> {
    const { name } = info;
    const problem = await this.#problemOf(info, context).catch((error: unknown) => {
      if (error instanceof BadSnapshot) return "the file cannot be decrypted: it is corrupt or truncated";
      throw error;
    });
    return { name, sound: problem === undefined, problem };
  }

  async #problemOf(info: SnapshotInfo, context: JobContext): Promise<string | undefined> {
    const hash = createHash("sha256");
    await using file = await this.#open(info.name);
    if (file.bytes !== info.bytes) return `the file has ${file.bytes} bytes, expected ${info.bytes}`;
    const digestAt = file.bytes - digestBytes;
    for (let offset = 0; offset < digestAt;) {
      const piece = await file.read(offset, Math.min(hashPieceBytes, digestAt - offset));
      if (piece.length === 0) return "unexpected end of file";
      hash.update(piece);
      offset += piece.length;
      context.progress(offset, digestAt);
      if (context.canceled || this.member.stopping) throw refuse("canceled");
      await this.member.yield();
    }
    const digest = hash.digest();
    const isIntact =
      digest.equals(await file.read(digestAt, digestBytes)) && digest.toString("hex") === info.sha256;
    return isIntact ? undefined : "checksum mismatch";
  }

  async remove(name: string): Promise<boolean> {
    if ((await this.info(name)) === undefined) return false;
    // Delete the JSON file first. After a crash here, the next start sees an incomplete snapshot and removes
    // the rest.
    await rm(this.#path(name, "json"), { force: true });
    await rm(this.#path(name, "snapshot"), { force: true });
    await syncFolder(this.#directory);
    return true;
  }
}
