/** Keeps the standby's users and roles equal to the source's. Snapshots only supply password hashes and revocations. */
import { messageOf } from "../../base/errors";
import { hourMs } from "../../base/text/duration";
import type { User } from "../../proto/gen/etcd/auth_pb";
import { type AuthContents, rootName } from "../../state/auth/auth-table";
import { hasOutdatedPasswords, type SourceAccess } from "../../state/standby/record";
import { nameOf, textOf } from "../etcd-users";
import { withAuthOf } from "../kept-auth";
import { allKeys, ignoring } from "../store";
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
    const isLater = isLaterVersion(reading, known) && uncheckedVersionOf(reading) !== known?.version;
    const listed = isNew && (this.#isTrusted || isLater) ? await reading.contents() : undefined;
    const isChecked =
      listed !== undefined && this.#isTrusted && (passwords !== undefined || (await this.#hasOwnRevision()));
    // Any client can change the users of a frozen etcd 3.4 or 3.5, so check for a freeze after reading them.
    await source.inspect();
    if (source.wasFrozen && known === undefined) throw new Error(frozenSourceText);
    if (listed === undefined || source.wasFrozen) return;
    if (isChecked) await this.#store(reading, listed, passwords);
    else if (isLater) await this.#storeRemovals(reading, listed, known!);
  }

  /** An online restore of the source compacts it, and the session may not have noticed that yet. */
  async #hasOwnRevision(): Promise<boolean> {
    const { source, target } = this.session;
    const read = source.call("range", {
      key: allKeys.key,
      countOnly: true,
      revision: BigInt(target.revision),
    });
    return (await read.catch(ignoring("compacted"))) !== undefined;
  }

  /** The source may have been restored with earlier users, so nothing that it grants is copied. */
  async #storeRemovals(reading: AccessReading, listed: AuthContents, known: SourceAccess): Promise<void> {
    const { host } = this.session;
    const access = { ...known, version: uncheckedVersionOf(reading), revision: reading.revision };
    if (!known.hasUsers) return host.save({ access, needsCredentials: true });
    const auth = commonAccess(await host.auth(), listed);
    const verifiedUsers = known.isEnabled ? await this.#verifyOwnLogin(auth.users) : [rootName];
    await host.save(
      { access: { ...access, verifiedUsers }, needsCredentials: true },
      { ...auth, generations: [] },
    );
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
      hasUsers: listed.users.length > 0,
      passwords: passwords ? { version: passwords.version, atMs: nowMs } : record.access?.passwords,
      verifiedUsers: [],
    };
    // The standby keeps its own users and roles until the source has users.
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
 * this rule keeps a source that was wiped, or restored offline, from removing users.
 */
function isLaterVersion(reading: AccessReading, known: SourceAccess | undefined): boolean {
  return known !== undefined && reading.isEnabled && reading.revision >= known.revision;
}

/** Differs from the source's version, so that passwords are suspended, and everything is copied after the check. */
function uncheckedVersionOf({ version }: AccessReading): string {
  return `${version} unchecked`;
}

/** Returns `own` without the users, roles, grants and permissions that `source` lacks. */
function commonAccess(own: AuthContents, source: AuthContents): AuthContents {
  const grants = new Map(source.users.map((user) => [nameOf(user), user.roles]));
  const permissions = new Map(
    source.roles.map((role) => [nameOf(role), new Set(role.keyPermission.map(textOf))]),
  );
  return {
    ...own,
    users: own.users.flatMap((user) => {
      const granted = grants.get(nameOf(user));
      return granted ? { ...user, roles: user.roles.filter((role) => granted.includes(role)) } : [];
    }),
    roles: own.roles.flatMap((role) => {
      const permitted = permissions.get(nameOf(role));
      return permitted
        ? { ...role, keyPermission: role.keyPermission.filter((one) => permitted.has(textOf(one))) }
        : [];
    }),
  };
}

/** A user whose hash is unknown gets an empty one, which matches no password. */
function withPasswordsOf(known: readonly User[], users: readonly User[]): User[] {
  const byName = new Map(known.map((user) => [nameOf(user), user]));
  return users.map((user) => ({ ...(byName.get(nameOf(user)) ?? user), roles: user.roles }));
}
