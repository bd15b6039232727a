/** Removes the files and named records that restores leave behind. Polling stops when none are left. */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { ownCall } from "../../api/plain-call";
import type { Member } from "../../member/member";
import { restoreKind, type StoredRestore, storedRestore, storedRestores } from "../../state/restore/restores";
import { RecordService } from "../records";
import type { Standings } from "../../member/restore/progress";

const lookMs = 5_000;

export class Tidy {
  readonly #member: Member;
  readonly #records: RecordService;
  readonly #standings: Standings;
  #running = false;

  constructor(member: Member, standings: Standings) {
    this.#member = member;
    this.#records = new RecordService(member);
    this.#standings = standings;
  }

  start(): void {
    this.#records.onChange(() => void this.#run());
    void this.#run();
  }

  async #run(): Promise<void> {
    if (this.#running) return;
    this.#running = true;
    const member = this.#member;
    for (;;) {
      // List the files first, and read the named records afterwards. A restore creates its named record before its
      // files, so this order never mistakes a new file for an orphan.
      const files = await readdir(member.snapshots.staged.folder).catch(() => []);
      if (member.stopping || files.length + member.state.records.count(restoreKind) === 0) break;
      // Cleanup fails while the cluster has no leader. Ignore the error; the next iteration tries again.
      await this.#round(files).catch(() => {});
      await member.pause(lookMs);
    }
    this.#running = false;
  }

  async #round(files: readonly string[]): Promise<void> {
    const member = this.#member;
    const isSpare = (file: string): boolean => {
      const [id = "", ending] = file.split(".");
      const restore = storedRestore(member.state.records, id)?.restore;
      return restore === undefined || (ending === "before" ? restore.confirmed : restore.released) === true;
    };
    if (files.some(isSpare)) {
      // Catch up with the leader before deleting. After a restart, a file may look orphaned only because this member
      // has not yet applied the entry that registers the restore.
      await member.linearizable();
      for (const file of files.filter(isSpare))
        await rm(join(member.snapshots.staged.folder, file), { recursive: true, force: true });
    }
    if (member.isLeader)
      for (const stored of storedRestores(member.state.records)) await this.#advance(stored);
  }

  async #advance({ restore, version }: StoredRestore): Promise<void> {
    const { id, done, coordinator, released, confirmed } = restore;
    if (done === undefined || (released && confirmed)) {
      const standing = await this.#standings.ask(BigInt(`0x${coordinator}`), id);
      if (standing?.coordinates !== true) await this.#records.delete(restoreKind, id, ownCall, version);
    } else if (!released && (await this.#isOutOfAllLogs(id, done.index))) {
      await this.#records.put(
        restoreKind,
        id,
        JSON.stringify({ ...restore, released: true }),
        ownCall,
        version,
      );
    }
  }

  async #isOutOfAllLogs(id: string, index: number): Promise<boolean> {
    const member = this.#member;
    if (member.snapshots.firstLoggedIndex <= index) return false;
    const asked = member.state.members().map(({ ID }) => ID);
    const standings = await Promise.all(asked.map((to) => this.#standings.ask(to, id)));
    // Also wait until the coordinating member has finished. It still has to read the outcome from the restore's named
    // record.
    if (!standings.every((standing) => standing?.coordinates === false && standing.firstLoggedIndex > index))
      return false;
    // A member that joined meanwhile was not asked, and may still have the restore's entry in its log.
    await member.linearizable();
    return member.state.members().every(({ ID }) => asked.includes(ID));
  }
}
