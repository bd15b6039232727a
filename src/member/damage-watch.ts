/**
 * Remembers that this member has found damage in its database. The member then fails its health checks and gives up
 * leadership, because it can take no backups and send no snapshots. It keeps running: its vote still counts, and every
 * row is verified before it is served.
 */
import { type MemberId, noMember } from "../base/ids";
import { DatabaseDamagedError } from "../storage/jobs/job-thread";
import type { FromMember } from "./parts";
import { withoutAdvice } from "../base/explained-error";

/** Writes wait during a transfer. If all members are damaged, they must not spend their time on transfers. */
const transferPauseSeconds = 10;

interface DamageWatchParts {
  readonly member: FromMember<"id" | "view" | "state">;
  readonly stepDown: (mayLead: (id: MemberId) => boolean) => Promise<boolean>;
  readonly report: (message: string, fields: Record<string, unknown>) => void;
}

export class DamageWatch {
  /** Damage belongs to one database. A snapshot from the leader or a restore replaces that. */
  readonly #found = new WeakMap<object, Error>();
  #isReported = false;
  #pauseSeconds = 0;
  #otherLeader = noMember;

  constructor(private readonly parts: DamageWatchParts) {}

  /** What is damaged. Undefined if no damage was found. */
  get current(): string | undefined {
    return this.#error?.message;
  }

  /** Like {@link current}, but without the advice for a repair by hand. */
  get problem(): string | undefined {
    return this.#error && withoutAdvice(this.#error);
  }

  get #error(): Error | undefined {
    const { state } = this.parts.member;
    return this.#found.get(state.database) ?? state.store.rows.damage;
  }

  /** Takes the error of a job that has read the member's database. Errors with other causes are ignored. */
  note(error: unknown): void {
    if (error instanceof DatabaseDamagedError) this.#found.set(this.parts.member.state.database, error);
  }

  /** Must be called every second. */
  check(): void {
    const { member, report } = this.parts;
    const error = this.current;
    if (error !== undefined && !this.#isReported) {
      report(
        "the database is damaged; this member now fails its health checks and steps down if it is the leader",
        {
          error,
        },
      );
    }
    this.#isReported = error !== undefined;
    if (member.view.leader !== member.id && member.view.leader !== noMember)
      this.#otherLeader = member.view.leader;
    if (--this.#pauseSeconds > 0 || error === undefined || member.view.leader !== member.id) return;
    this.#pauseSeconds = transferPauseSeconds;
    void this.#stepDown();
  }

  /** The previous leader is the last choice, because it may have handed over for the same reason. */
  async #stepDown(): Promise<void> {
    const { stepDown } = this.parts;
    if (!(await stepDown((id) => id !== this.#otherLeader))) await stepDown(() => true);
  }
}
