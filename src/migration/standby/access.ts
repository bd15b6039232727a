/** Keeps the standby's users and roles equal to the source's. Snapshots only supply password hashes and revocations. */
import { messageOf } from "../../base/errors";
import { hourMs } from "../../base/text/duration";
import type { User } from "../../proto/gen/etcd/auth_pb";
import { type AuthContents, rootName } from "../../state/auth/auth-table";
import { hasOutdatedPasswords, type SourceAccess } from "../../state/standby/record";
import { nameOf } from "../etcd-users";
import { withAuthOf } from "../kept-auth";
import { ignoring } from "../store";
import type { SourceSnapshot } from "../target";
import { pause, type Session } from "./session";
import { downloadSnapshot, snapshotWaitMs } from "./snapshot-pace";
import { frozenSourceText } from "./source";
import { type AccessReading, readAccess } from "./source-access";

/** etcd passes each read of users or roles through its Raft log, and on etcd 3.4 each poll reads all of them. */
const pollMs = { withRevision: 5_000, etcd34: 30_000 };
const passwordCheckMs = 1_000;
const etcd34PasswordsMs = 24 * hourMs;

/** A snapshot of the source, and the version of its users just before it was requested. */
interface Passwords {
  readonly snapshot: SourceSnapshot;
  readonly version: string;
}

export class AccessCopier {
  /** Why the last snapshot for passwords failed. Keys are followed nevertheless. */
  problem: string | undefined;
  #isTrusted = false;
  #lastUpdate: Promise<unknown> = Promise.resolve();

  constructor(private readonly session: Session) {}

  async sourceVersion(): Promise<string> {
    return (await readAccess(this.session.source)).version;
  }

  /** Copies users and roles. Call this once the source is known to continue the standby's history. */
  trustSource(passwords?: Passwords): Promise<void> {
    this.#isTrusted = true;
    return this.#update(passwords);
  }

  async followUsers(): Promise<void> {
    const { session } = this;
    for (;;) {
      const { access } = (await session.host.view()).record;
      await pause(session, access?.revision === 0 && access.hasUsers ? pollMs.etcd34 : pollMs.withRevision);
      await this.#update();
    }
  }

  async followPasswords(): Promise<void> {
    const { session } = this;
    for (; ; await pause(session, passwordCheckMs)) {
      const { record, nowMs } = await session.host.view();
      const isAllowed =
        !session.source.wasFrozen && snapshotWaitMs(record.passwordSnapshotsAtMs, nowMs) === 0;
      if (!isAllowed || !needsPasswords(record.access, nowMs)) continue;
      try {
        const version = await this.sourceVersion();
        using snapshot = await downloadSnapshot(session, "passwordSnapshotsAtMs");
        await this.#update({ snapshot, version });
        this.problem = undefined;
      } catch (error) {
        this.problem = `cannot copy the source's passwords: ${messageOf(error)}`;
      }
    }
  }

  /** Updates run one at a time, so that an older reading never replaces a newer one. */
  #update(passwords?: Passwords): Promise<void> {
    const update = this.#lastUpdate.then(() => this.#updateNow(passwords));
    this.#lastUpdate = Promise.allSettled([update]);
    return update;
  }

  async #updateNow(passwords: Passwords | undefined): Promise<void> {
    const { host, source } = this.session;
    const known = (await host.view()).record.access;
    const reading = await readAccess(source);
    const isNew = passwords !== undefined || reading.version !== known?.version;
    const listed =
      isNew && (this.#isTrusted || isLaterVersion(reading, known)) ? await reading.contents() : undefined;
    // Any client can change the users of a frozen etcd 3.4 or 3.5, so check for a freeze after reading them.
    await source.inspect();
    if (source.wasFrozen && known === undefined) throw new Error(frozenSourceText);
    if (listed !== undefined && !source.wasFrozen) await this.#store(reading, listed, passwords);
  }

  async #store(
    { version, revision, isEnabled }: AccessReading,
    listed: AuthContents,
    passwords: Passwords | undefined,
  ): Promise<void> {
    const { host } = this.session;
    const { record, nowMs } = await host.view();
    const hadUsers = record.access?.hasUsers === true;
    const access: SourceAccess = {
      version,
      revision,
      isEnabled,
      hasUsers: listed.users.length + listed.roles.length > 0,
      passwords: passwords ? { version: passwords.version, atMs: nowMs } : record.access?.passwords,
      verifiedUsers: [],
    };
    // As in a migration, the standby keeps its own users if the source has none.
    if (!access.hasUsers && !hadUsers) return host.save({ access });
    const withHashes = passwords?.snapshot.auth() ?? (hadUsers ? await host.auth() : undefined);
    const users = withPasswordsOf(withHashes?.users ?? [], listed.users);
    // If the source has authentication disabled, a login is possible only with the standby's own root.
    const verifiedUsers = isEnabled ? await this.#verifyOwnLogin(users) : [rootName];
    const generations = Array.from(passwords?.snapshot.generations() ?? [], ([user, generation]) => ({
      user,
      generation: BigInt(generation),
    }));
    await host.save(
      { access: { ...access, verifiedUsers }, ...(isEnabled && { needsCredentials: true }) },
      { ...withAuthOf(await host.auth(), { ...listed, users }), generations },
    );
  }

  /** Returns the standby's own user if the source still accepts the password that its stored hash stands for. */
  async #verifyOwnLogin(users: readonly User[]): Promise<string[]> {
    const { source } = this.session;
    const { login } = source.options;
    const hash = users.find((user) => nameOf(user) === login?.name)?.password;
    if (login === undefined || !hash?.length) return [];
    const isAccepted = await source.call("authenticate", login).catch(ignoring("authFailed"));
    // bcrypt ignores all but the first 72 bytes.
    const password = Buffer.from(login.password).subarray(0, 72);
    return isAccepted && (await Bun.password.verify(password, hash).catch(() => false)) ? [login.name] : [];
  }
}

function needsPasswords(access: SourceAccess | undefined, nowMs: number): boolean {
  if (hasOutdatedPasswords(access)) return true;
  return (
    access?.hasUsers === true && access.revision === 0 && nowMs >= access.passwords!.atMs + etcd34PasswordsMs
  );
}

/**
 * Checking the source's history may have to wait an hour for a snapshot, and access must be withdrawn sooner. Meanwhile,
 * this rule keeps out the users of a source that was wiped or restored.
 */
function isLaterVersion(reading: AccessReading, known: SourceAccess | undefined): boolean {
  return known !== undefined && reading.isEnabled && reading.revision >= known.revision;
}

/** A user whose hash is unknown gets an empty one, which matches no password. */
function withPasswordsOf(known: readonly User[], users: readonly User[]): User[] {
  const byName = new Map(known.map((user) => [nameOf(user), user]));
  return users.map((user) => ({ ...(byName.get(nameOf(user)) ?? user), roles: user.roles }));
}
