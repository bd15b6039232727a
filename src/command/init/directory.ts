/**
 * Writes deployment files into a directory without losing the user's changes. A record of checksums tells a file that
 * the user has edited from one that an earlier release wrote.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { BadUsage } from "../../config/bad-usage";
import type { TlsSetup } from "../../deploy/tls-lines";

const recordName = ".keelson-init.json";

export interface FileResult {
  readonly path: string;
  /** "kept": the user has changed it. "obsolete": an earlier release wrote it, and this one does not use it. */
  readonly status: "created" | "updated" | "unchanged" | "kept" | "obsolete";
}

interface InitRecord {
  readonly kind: string;
  readonly consoleUrl?: string | undefined;
  /** Present if the files use `--secure`. */
  readonly secure?: true | undefined;
  /** The SHA-256 of each file as it was written, by path. */
  readonly files: Readonly<Record<string, string>>;
}

const checksumOf = (content: string | Uint8Array): string => Bun.SHA256.hash(content, "hex");

/** Whatever the umask, because a container's user must be able to enter it. */
export function makeReadableDirectory(path: string): void {
  if (existsSync(path)) return;
  makeReadableDirectory(dirname(path));
  mkdirSync(path);
  chmodSync(path, 0o755);
}

/** Renames a complete file into place, so that an interrupted run leaves nothing that looks like the user's change. */
export function writeWholeFile(
  path: string,
  text: string | Uint8Array,
  mode: number,
  groupId?: number,
): void {
  makeReadableDirectory(dirname(path));
  const temporary = `${path}.${process.pid}.tmp`;
  try {
    writeFileSync(temporary, text, { flag: "wx", mode, flush: true });
    if (groupId !== undefined) chownSync(temporary, -1, groupId);
    chmodSync(temporary, mode);
    renameSync(temporary, path);
  } finally {
    rmSync(temporary, { force: true });
  }
}

function readRecord(path: string): InitRecord | undefined {
  if (!existsSync(path)) return undefined;
  const invalid = new Error(
    `${path} is not valid; delete it and run the command again (modified files are kept)`,
  );
  let record: Partial<InitRecord> | null;
  try {
    record = JSON.parse(readFileSync(path, "utf8")) as typeof record;
  } catch (error) {
    throw error instanceof SyntaxError ? invalid : error;
  }
  const { kind, files, consoleUrl, secure } = record ?? {};
  if (typeof kind !== "string" || !(files instanceof Object)) throw invalid;
  if (consoleUrl !== undefined && typeof consoleUrl !== "string") throw invalid;
  return { kind, files, consoleUrl, secure: secure === true || undefined };
}

/** For a directory without a record. It is new unless it has a configuration or a CA of its own. */
function isSecureOrNew(path: string, kind: string): boolean {
  if (kind !== "systemd" && kind !== "local") return false;
  const configuration = join(path, kind === "local" ? "m1.yaml" : "keelson.env");
  return existsSync(configuration)
    ? /^(?:secure: |KEELSON_SECURE=)true/m.test(readFileSync(configuration, "utf8"))
    : !existsSync(join(path, "secrets/certs/ca.key"));
}

export class DeploymentDirectory {
  readonly #record: InitRecord;

  /** Throws if `path` is a file, or holds another kind of deployment. Writes nothing. */
  constructor(
    private readonly path: string,
    kind: string,
  ) {
    if (existsSync(path) && !statSync(path).isDirectory()) throw new BadUsage(`${path} is not a directory`);
    this.#record = readRecord(join(path, recordName)) ?? {
      kind,
      files: {},
      secure: isSecureOrNew(path, kind) || undefined,
    };
    if (this.#record.kind !== kind)
      throw new BadUsage(`${path} was created by "keelson init ${this.#record.kind}"; use another directory`);
  }

  /** The `--console-url` of the previous run. */
  get consoleUrl(): string | undefined {
    return this.#record.consoleUrl;
  }

  get setup(): TlsSetup {
    return this.#record.secure === true ? "secure" : "certificates";
  }

  write(files: ReadonlyMap<string, string>, consoleUrl: string | undefined): FileResult[] {
    const results = [...files].map(([path, text]): FileResult => ({
      path,
      status: this.#statusOf(path, text),
    }));
    const checksums = { ...this.#record.files };
    for (const { path, status } of results) {
      const text = files.get(path)!;
      const mode = text.startsWith("#!") ? 0o755 : 0o644;
      if (status === "created" || status === "updated") writeWholeFile(join(this.path, path), text, mode);
      if (status !== "kept") checksums[path] = checksumOf(text);
    }
    const record: InitRecord = { ...this.#record, consoleUrl, files: checksums };
    if (!Bun.deepEquals(record, this.#record))
      writeWholeFile(join(this.path, recordName), `${JSON.stringify(record, undefined, 2)}\n`, 0o644);
    const obsolete = Object.keys(checksums).filter(
      (path) => !files.has(path) && existsSync(join(this.path, path)),
    );
    return [...results, ...obsolete.map((path): FileResult => ({ path, status: "obsolete" }))];
  }

  #statusOf(path: string, text: string): FileResult["status"] {
    const stats = lstatSync(join(this.path, path), { throwIfNoEntry: false });
    if (stats === undefined) return "created";
    if (!stats.isFile()) return "kept";
    const present = checksumOf(readFileSync(join(this.path, path)));
    if (present === checksumOf(text)) return "unchanged";
    return present === this.#record.files[path] ? "updated" : "kept";
  }
}
