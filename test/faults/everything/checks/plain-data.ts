/** Searches the files of members and the backups for the marked values, wherever they must be encrypted. */
import { closeSync, openSync, readdirSync, readFileSync, readSync, statSync } from "node:fs";
import { join } from "node:path";
import { isAgeFile } from "../../../../src/base/crypto/age/header";
import type { ClusterMember } from "../../../tools/cluster";
import { marksIn } from "../../../tools/marks";
import type { Destinations } from "../destinations";
import { mark } from "../draw";
import type { Journal } from "../journal";
import { type Members, temporaryDirectory } from "../members";
import type { Operator } from "../operator";
import type { Schedule } from "../schedule";

/** Data from before encryption was enabled, which the manual lists as never encrypted. */
const earlierData = /^(?:set-aside|previous)-/;

const hasMark = (bytes: Uint8Array): boolean => marksIn(bytes, [mark]).length > 0;

const sliceBytes = 4 * 1024 ** 2;
/** A value that starts in a slice is searched to its end. */
const overlapBytes = 1024 ** 2;

/** Searching a large file at once would stop the forwarders for long enough to cause an election. */
async function hasMarkInSlices(bytes: Uint8Array): Promise<boolean> {
  for (let at = 0; ; at += sliceBytes) {
    const end = at + sliceBytes + overlapBytes;
    if (hasMark(bytes.subarray(at, end))) return true;
    if (end >= bytes.length) return false;
    await Bun.sleep(1);
  }
}

const zeros = Buffer.alloc(64 * 1024);

/** Reads up to the first long run of zeros. Most of a log segment is preallocated, and would take most of the time. */
function readUsedPart(path: string): Buffer {
  const file = openSync(path, "r");
  try {
    const chunks: Buffer[] = [];
    for (;;) {
      const chunk = Buffer.allocUnsafe(zeros.length);
      const length = readSync(file, chunk);
      if (length === 0 || chunk.equals(zeros)) return Buffer.concat(chunks);
      chunks.push(chunk.subarray(0, length));
    }
  } finally {
    closeSync(file);
  }
}

export class PlainData {
  /** The size and time of each file when it was last found clean. */
  readonly #clean = new Map<string, string>();
  readonly #seenBackups = new Set<string>();

  constructor(
    private readonly journal: Journal,
    private readonly members: Members,
    private readonly operator: Operator,
    private readonly destinations: Destinations,
    private readonly schedule: Schedule,
  ) {
    journal.repeat(2_000, async () => {
      const startMs = performance.now();
      await this.check(false);
      // After a heavy load the files are large, and searching them continuously would block this process, which also
      // forwards the members' traffic.
      await journal.linger(5 * Math.min(4_000, performance.now() - startMs), () => journal.isOver);
    });
  }

  /** Without `isThorough`, files are searched only if they have changed, and only in their used part. */
  async check(isThorough = true): Promise<void> {
    this.checkBackups();
    for (const member of this.members.all) await this.checkMember(member, isThorough);
  }

  async checkMember(member: ClusterMember, isThorough = false): Promise<void> {
    // The forwarders share this event loop.
    await Bun.sleep(5);
    const { server } = member;
    const wasPlain = this.members.wasPlain.has(member);
    if (wasPlain) {
      const reports = member.running
        ? await this.operator.encryption(member).catch(() => undefined)
        : undefined;
      if (reports?.get(member.name)?.state !== "encrypted" || member.server !== server) return;
    }
    for (const directory of [member.dataDir, temporaryDirectory(member)]) {
      for (const name of namesIn(directory)) {
        if (wasPlain && earlierData.test(name)) continue;
        const isMarked = await this.#search(join(directory, name), isThorough);
        if (isMarked === undefined) continue;
        const problem = `${join(directory, name)} has a marked value`;
        this.journal.check("no plain data on members", isMarked ? [problem] : []);
        if (wasPlain) this.journal.count("files searched after a conversion");
      }
    }
  }

  /** Undefined if the file is gone, or is unchanged since its last search. */
  async #search(path: string, isThorough: boolean): Promise<boolean | undefined> {
    try {
      const stats = statSync(path);
      const version = `${stats.ino} ${stats.size} ${stats.mtimeMs}`;
      if (!stats.isFile() || (!isThorough && this.#clean.get(path) === version)) return undefined;
      if (await hasMarkInSlices(isThorough ? readFileSync(path) : readUsedPart(path))) return true;
      this.#clean.set(path, version);
      return false;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      return undefined;
    }
  }

  /** While the operator wants unencrypted backups, only the files that claim to be encrypted are searched. */
  checkBackups(): void {
    const { destinations, schedule } = this;
    for (const destination of destinations.all) {
      for (const name of destinations.names(destination)) {
        const path = `${destination}/${name}`;
        const bytes = this.#seenBackups.has(path) ? undefined : destinations.read(destination, name);
        if (bytes === undefined) continue;
        this.#seenBackups.add(path);
        const isMarked = hasMark(bytes);
        if (schedule.isEncrypted || isAgeFile(bytes))
          this.journal.check("no plain data in backups", isMarked ? [`${path} has a marked value`] : []);
        else if (isMarked) this.journal.count("marked values found in unencrypted backups");
      }
    }
  }
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory, { recursive: true, encoding: "utf8" });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    return [];
  }
}
