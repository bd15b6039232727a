/** A standby as the target of `keelson migrate`: a planned cut-over, or a promotion without the source. */
import type { Revision } from "../../base/ids";
import { formatTime } from "../../base/text/time";
import { wasRefused } from "../../client/grpc-client";
import { type MoveInResponse, StandbyRequest_Action as Action } from "../../proto/gen/keelson/move_pb";
import { standbyKind, type StandbyRecord, standbySourceId } from "../../state/standby/record";
import type { BatchLimits } from "../importer";
import { KeelsonTarget } from "../keelson-target";
import { sleep, timeout } from "../ports";
import { answerOf, hashTimeoutMs } from "../cluster-reader";
import type { Store } from "../store";
import type { Display, StandbyControl } from "../target";
import {
  mayBeOldPassword,
  mayHaveOldPasswords,
  outdatedPasswordsWarning,
} from "../../state/standby/outdated-passwords";

const renewalIntervalMs = 5_000;
const resumeTimeoutMs = 2_000;

/** What a promotion does with the passwords that the source may have replaced. */
export type OldPasswords = "keep" | "remove";

const oldPasswordsRefusal =
  "--release: the source may have replaced passwords since the standby copied them. Add --old-passwords=remove to disable " +
  "those passwords until you set new ones, or --old-passwords=keep to accept them, even if they were replaced. " +
  "Certificates and this command's own login work either way";
const olderStandbyRefusal =
  "--old-passwords=remove requires that all members of the standby have release 0.9.0 and feature level 10. " +
  "Pass --old-passwords=keep, and then change the passwords";

export function standbyRecordIn(
  status: { readonly standby?: string } | undefined,
): StandbyRecord | undefined {
  return status?.standby ? standbyKind.codec.decode(status.standby) : undefined;
}

export class StandbyTarget extends KeelsonTarget implements StandbyControl {
  readonly standby: StandbyControl = this;
  readonly #ended = new AbortController();

  /** `run` identifies this run of the command. */
  constructor(
    store: Store,
    found: Pick<MoveInResponse, "revision" | "step">,
    display: Display,
    limits?: BatchLimits,
    private readonly run: string = crypto.randomUUID(),
  ) {
    super(store, standbySourceId, found, display, limits);
  }

  override [Symbol.dispose](): void {
    this.#ended.abort();
  }

  /** A standby has its own retention. */
  override async compact(): Promise<void> {}

  /** If the leader has only resumed following, nobody else has cut over, and the source may be unfrozen. */
  override async isSuperseded(): Promise<boolean> {
    const takeover = standbyRecordIn(await this.store.call("moveIn", {}))?.takeover;
    return takeover !== undefined && takeover.run !== this.run;
  }

  async refresh(): Promise<void> {
    this.revision = await this.store.revision();
  }

  async takeOver(): Promise<StandbyRecord> {
    const { takeovers = 0 } = standbyRecordIn(await this.store.call("moveIn", {})) ?? {};
    const found = await this.#request(Action.TAKE_OVER, takeovers);
    const record = standbyRecordIn(found)!;
    if (record.takeover?.run !== this.run) throw new Error("--to: another run has taken over the standby");
    this.revision = Number(found.revision);
    this.step = found.step;
    // If a renewal fails, the leader resumes, and rejects this run's next step.
    this.#renew().catch(() => {});
    return record;
  }

  async #renew(): Promise<void> {
    for (;;) {
      await sleep(this.store.clock, renewalIntervalMs, this.#ended.signal);
      await this.#request(Action.RENEW);
    }
  }

  async resume(): Promise<void> {
    this.#ended.abort();
    using deadline = timeout(this.store.clock, resumeTimeoutMs);
    this.store.signal = deadline.signal;
    // If this fails, the leader resumes when it misses the renewals.
    await this.#request(Action.RESUME).catch(() => {});
  }

  /** Promotes the standby with the data that it has. */
  async release(oldPasswords: OldPasswords | undefined): Promise<Promotion> {
    const { store, display } = this;
    try {
      const record = await this.takeOver();
      // The takeover has stopped the copying of users, so this cannot change before the promotion.
      if (mayHaveOldPasswords(record) && oldPasswords === undefined) throw new Error(oldPasswordsRefusal);
      const removesPasswords = mayHaveOldPasswords(record) && oldPasswords === "remove";
      const { confirmed, access } = record;
      const passwords = access?.hasUsers === true ? access.passwords : undefined;
      const keys = await store.count();
      display.say(
        `the standby has all writes up to ${formatTime(confirmed!.untilMs)}, and is at revision ${this.revision}. Any later writes to the source are missing`,
      );
      if (access?.hasUsers === true) display.say(copiedUsersText(passwords?.atMs, record.accessReadAtMs));
      if (mayHaveOldPasswords(record) && !removesPasswords)
        display.say(`warning: ${outdatedPasswordsWarning}`);
      display.say("make sure that the source stays stopped, or both clusters will accept writes");
      display.say("storing a snapshot, because the promotion compacts the history");
      const found = await (removesPasswords
        ? this.#releaseWithoutOldPasswords(record)
        : store.call("moveIn", { standby: { action: Action.RELEASE, run: this.run } }, hashTimeoutMs));
      const snapshot = standbyRecordIn(found)!.releaseSnapshot;
      if (snapshot === undefined)
        display.say(
          "warning: there was not enough disk space for the snapshot, so none was stored. All keys are intact, but their earlier versions remain only in backups",
        );
      return {
        revision: Number(found.revision),
        keys,
        sourceRevision: this.revision,
        completeUntil: new Date(confirmed!.untilMs).toISOString(),
        ...(passwords && { passwordsCopiedAt: new Date(passwords.atMs).toISOString() }),
        snapshot,
      };
    } catch (error) {
      await this.resume();
      throw error;
    }
  }

  /** The command's own password stays, because it may be the administrator's only way in. */
  async #releaseWithoutOldPasswords(record: StandbyRecord): Promise<MoveInResponse> {
    const { store, display, run } = this;
    const login = store.logins[0]?.name;
    const standby = { action: Action.RELEASE_WITHOUT_OLD_PASSWORDS, run, login: login ?? "" };
    const found = await store.call("moveIn", { standby }, hashTimeoutMs).catch((error: unknown) => {
      const isOlder = wasRefused(answerOf(error), "olderMembers", "badMove");
      throw isOlder ? new Error(olderStandbyRefusal, { cause: error }) : error;
    });
    display.say("removed the old passwords; set new ones with keelson ctl user passwd or keelson apply");
    if (login !== undefined && mayBeOldPassword(record, login))
      display.say(
        `warning: the old password of ${JSON.stringify(login)} stays valid, because this command logged in with it; change it now`,
      );
    return found;
  }

  #request(action: Action, takeovers = 0): Promise<MoveInResponse> {
    return this.store.call("moveIn", { standby: { action, run: this.run, takeovers } });
  }
}

export function copiedPasswordsText(atMs: number): string {
  return `the passwords were last copied from the source at ${formatTime(atMs)}`;
}

function copiedUsersText(passwordsAtMs: number | undefined, readAtMs: number | undefined): string {
  const passwords =
    passwordsAtMs === undefined
      ? "it is not known when the passwords were last copied from the source"
      : copiedPasswordsText(passwordsAtMs);
  const since = Math.max(readAtMs ?? 0, passwordsAtMs ?? 0);
  const users =
    since === 0
      ? "recent changes of users and roles"
      : `changes of users and roles after ${formatTime(since)}`;
  return `${passwords}. Later changes of passwords are missing, and ${users} may be missing`;
}

export interface Promotion {
  readonly revision: Revision;
  readonly keys: number;
  /** The last revision that came from the source. */
  readonly sourceRevision: Revision;
  readonly completeUntil: string;
  /** Absent if the source has no users. */
  readonly passwordsCopiedAt?: string;
  /** Undefined if there was no disk space for it. */
  readonly snapshot: string | undefined;
}
