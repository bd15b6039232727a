/** What the members share about console sessions: the signing keys, and the sessions that were signed out. */
import { hash, randomBytes } from "node:crypto";
import { thisMember } from "../../api/caller";
import { isRefusal, succeeds } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import { changeRecord } from "../../member/requests/change-record";
import { sessionKeyKind, type SignOuts, signOutsKind } from "../../state/auth/session-records";
import { type NamedRecord, recordLimits } from "../../state/database/named-records";
import { remember } from "./remember";

/** A session ends after this time, however much it is used. */
export const loginMs = 8 * 3_600_000;

export interface SessionIdentity {
  readonly id: string;
  /** Undefined for the holder of the admin token. */
  readonly user: string | undefined;
  readonly beganAtMs: number;
}

/** The console must work without a quorum, so it waits only this long for a read, and for a write. */
const readMs = 500;
const writeMs = 2_000;
const retryMs = 1_000;
/** Beyond this many sign-outs of one user, their oldest sessions end too. */
const signOutsOfUserMax = 100;
const keyRotationMs = 24 * 3_600_000;
const rotationCheckMs = 60_000;
const uncommittedMax = 10_000;
/** The record that applies to all users. It takes the sign-outs for which there is no free record. */
const everyone = "*";
const noSignOuts: SignOuts = { endedUpToMs: 0, sessions: [] };

/** A key's name begins with its creation time. Keys of release 0.3.0 have none, and count as old. */
const createdAtMsOf = (name: string): number => Number(/^(\d+)\./.exec(name)?.[1] ?? 0);
const digestOf = (text: string): string => hash("sha256", text, "base64url").slice(0, 22);
const recordNameOf = ({ user }: SessionIdentity): string => (user === undefined ? "token" : digestOf(user));

export class SharedSessions {
  /** Sign-outs that only this member knows so far, by session id. */
  readonly #uncommitted = new Map<string, SessionIdentity>();
  #committing: Promise<void> | undefined;
  #creating: Promise<void> | undefined;

  constructor(
    private readonly member: MemberWith<"cluster" | "health" | "requests" | "state">,
    private readonly wallMs: () => number,
  ) {}

  /** The keys that are valid; the first signs. Empty until one is committed. */
  keys(): string[] {
    return this.#keyRecords().map(({ value }) => value);
  }

  /** The youngest first. A time in the future counts as age too, so that a wrong clock cannot stop the rotation. */
  #keyRecords(): (NamedRecord<string> & { readonly ageMs: number })[] {
    const nowMs = this.wallMs();
    return this.member.state.namedRecords
      .list(sessionKeyKind)
      .filter(({ value }) => value !== "")
      .map((record) => ({ ...record, ageMs: Math.abs(nowMs - createdAtMsOf(record.name)) }))
      .sort((a, b) => a.ageMs - b.ageMs);
  }

  /** Waits briefly until this member has applied the sign-outs and password changes that others have confirmed. */
  async catchUp(): Promise<void> {
    const member = this.member;
    if (member.keepsUp) await this.#within(readMs, succeeds(member.linearizable()));
  }

  /** Creates a key if there is none. Resolves also if the cluster cannot store one now. */
  async ensureKey(): Promise<void> {
    if (this.keys().length > 0 || !this.member.keepsUp) return;
    this.#creating ??= this.#createKey().finally(() => (this.#creating = undefined));
    await this.#within(writeMs, this.#creating);
  }

  /**
   * Rotates the key until the member stops. With `createsInAdvance`, also creates the first key as soon as
   * authentication is on, so that it exists if the first sign-in is during an outage.
   */
  async maintainKeys(createsInAdvance: boolean): Promise<void> {
    const member = this.member;
    while (!member.stopping) {
      const needsFirst = createsInAdvance && this.keys().length === 0;
      if (member.view.isLeader && needsFirst && member.state.auth.enabled) await this.ensureKey();
      if (member.view.isLeader) await this.#rotate();
      await member.pause(needsFirst ? retryMs : rotationCheckMs);
    }
  }

  async #rotate(): Promise<void> {
    const [current, ...older] = this.#keyRecords();
    if (current === undefined || current.ageMs < loginMs) return;
    // All sessions that began before the current key have ended.
    for (const { name, version } of older)
      await succeeds(changeRecord(this.member, { kind: sessionKeyKind, name }, thisMember, version));
    if (current.ageMs >= keyRotationMs) await this.#createKey();
  }

  async #createKey(): Promise<void> {
    const name = `${Math.floor(this.wallMs())}.${randomBytes(9).toString("base64url")}`;
    const key = { kind: sessionKeyKind, name, value: randomBytes(32).toString("base64url") };
    await succeeds(changeRecord(this.member, key, thisMember, undefined));
  }

  isSignedOut(session: SessionIdentity): boolean {
    if (this.#uncommitted.has(session.id)) return true;
    const digest = digestOf(session.id);
    return [recordNameOf(session), everyone].some((name) => {
      const { endedUpToMs, sessions } =
        this.member.state.namedRecords.get(signOutsKind, name)?.value ?? noSignOuts;
      return session.beganAtMs <= endedUpToMs || sessions.some((ended) => ended.digest === digest);
    });
  }

  /**
   * Ends a session. Resolves with true once that is committed. With false, it has ended only on this member, which
   * keeps trying to commit it.
   */
  async signOut(session: SessionIdentity): Promise<boolean> {
    remember(this.#uncommitted, uncommittedMax, session.id, session);
    this.#committing ??= this.#commitAll();
    await this.#within(writeMs, this.#committing);
    return !this.#uncommitted.has(session.id);
  }

  async #commitAll(): Promise<void> {
    // The iteration also visits the sign-outs that are added meanwhile.
    for (const [id, session] of this.#uncommitted) {
      while (!(await succeeds(this.#commit(session)))) {
        if (this.member.stopping) return;
        await this.member.pause(retryMs);
      }
      this.#uncommitted.delete(id);
    }
    this.#committing = undefined;
  }

  async #commit(session: SessionIdentity): Promise<void> {
    await this.member.linearizable();
    await this.#freeRecord();
    const { namedRecords } = this.member.state;
    const own = recordNameOf(session);
    const isFull = namedRecords.count(signOutsKind) >= recordLimits.perKind - 1;
    const name = isFull && namedRecords.versionOf(signOutsKind, own) === 0 ? everyone : own;
    const record = namedRecords.get(signOutsKind, name);
    const value = withSignOut(record?.value ?? noSignOuts, session, this.wallMs());
    try {
      await changeRecord(this.member, { kind: signOutsKind, name, value }, thisMember, record?.version ?? 0);
    } catch (error) {
      if (!isRefusal(error, "recordChanged")) throw error;
      await this.#commit(session);
    }
  }

  /** Deletes one record whose sessions have all expired. */
  async #freeRecord(): Promise<void> {
    const { namedRecords } = this.member.state;
    if (namedRecords.count(signOutsKind) < recordLimits.perKind / 2) return;
    const expired = namedRecords.list(signOutsKind).find(({ value: { endedUpToMs, sessions } }) => {
      const newestMs = Math.max(endedUpToMs, ...sessions.map(({ beganAtMs }) => beganAtMs));
      return this.wallMs() - newestMs > 2 * loginMs;
    });
    if (expired === undefined) return;
    await changeRecord(this.member, { kind: signOutsKind, name: expired.name }, thisMember, expired.version);
  }

  async #within(timeoutMs: number, work: Promise<unknown>): Promise<void> {
    await Promise.race([work, this.member.pause(timeoutMs)]);
  }
}

/** Sessions that leave the list are covered by `endedUpToMs`, so a clock that goes back cannot revive them. */
export function withSignOut(before: SignOuts, { id, beganAtMs }: SessionIdentity, nowMs: number): SignOuts {
  const all = [...before.sessions, { digest: digestOf(id), beganAtMs }].sort(
    (a, b) => b.beganAtMs - a.beganAtMs,
  );
  const sessions = all.filter((ended, at) => at < signOutsOfUserMax && nowMs - ended.beganAtMs < loginMs);
  return { endedUpToMs: Math.max(before.endedUpToMs, all[sessions.length]?.beganAtMs ?? 0), sessions };
}
