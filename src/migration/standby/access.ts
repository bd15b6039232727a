/** Keeps the standby's users and roles equal to the source's. Snapshots only supply the password hashes. */
import { messageOf } from "../../base/errors";
import { hourMs } from "../../base/text/duration";
import type { User } from "../../proto/gen/etcd/auth_pb";
import { type AuthContents, rootName } from "../../state/auth/auth-table";
import { hasOutdatedPasswords, seenRevision, type SourceAccess } from "../../state/standby/record";
import { nameOf, textOf } from "../etcd-users";
import { withAuthOf } from "../kept-auth";
import { allKeys, ignoring } from "../cluster-reader";
import { freezesWeakly } from "../store";
import type { SourceSnapshot } from "../target";
import type { ImportedAuth, StandbyHost, StandbyView } from "./host";
import { pause, type Session } from "./session";
import { downloadSnapshot, snapshotWaitMs } from "./snapshot-pace";
import { frozenSourceText, type StandbySource } from "./source";
import { type AccessReading, readAccess } from "./source-access";
import type { SourceStatus } from "./source-status";

/** etcd passes each read of users or roles through its Raft log, and on etcd 3.4 each poll reads all of them. */
const etcd34PollMs = 25_000;
const passwordCheckMs = 1_000;
const etcd34PasswordsMs = 24 * hourMs;
/** A poll waits this long for the session's connection, which may be congested, and then only withdraws access. */
const historyCheckTimeoutMs = 10_000;
/** Differs from every version of the source. */
const rejectedVersion = "rejected";

/** A snapshot of the source, and the version of its users and the time just before it was requested. */
interface Passwords {
  readonly snapshot: SourceSnapshot;
  readonly version: string;
  readonly atMs: number;
}

/** Withdrawing access needs only a response from the source. Granting it needs a session that has checked its history. */
export class AccessCopier {
  /** Why the last snapshot for passwords failed. Keys are followed nevertheless. */
  problem: string | undefined;
  /** When the last poll started whose removals are stored. */
  readAtMs: number | undefined;
  #trusted: Session | undefined;
  #lastUpdate: Promise<unknown> = Promise.resolve();
  #polledAtMs = -Infinity;

  constructor(private readonly host: StandbyHost) {}

  async sourceVersion({ control }: Session): Promise<string> {
    return (await readAccess(control)).version;
  }

  /** Copies users and roles. Call this once the source is known to continue the standby's history. */
  trustSource(session: Session, passwords?: Passwords): Promise<void> {
    const { control } = (this.#trusted = session);
    return this.#inTurn(async () => this.#update(control, await readAccess(control), session, passwords));
  }

  /** Call this every few seconds, with any connection to the source. */
  async poll(source: StandbySource): Promise<void> {
    const { record, nowMs } = await this.host.view();
    const { access } = record;
    const startedAtMs = source.clock.monotonicMs();
    const isCostly = access?.revision === 0 && access.hasUsers;
    if (access === undefined || (isCostly && startedAtMs < this.#polledAtMs + etcd34PollMs)) return;
    await this.#inTurn(async () => {
      const session = this.#trusted;
      const isChecked =
        session?.source.signal.aborted === false && session.source.endpoint === source.endpoint;
      const reading = await readAccess(source);
      await this.#update(source, reading, isChecked ? session : undefined);
      const { version } = (await this.host.view()).record.access!;
      if (version === reading.version || version === uncheckedVersionOf(reading)) this.readAtMs = nowMs;
    });
    this.#polledAtMs = startedAtMs;
  }

  /** Call this if the source rejects the standby's credentials. Its users have changed then, in ways that are unknown. */
  suspendPasswords(): Promise<void> {
    return this.#inTurn(async () => {
      const { host } = this;
      const known = (await host.view()).record.access;
      if (known?.hasUsers !== true || known.version === rejectedVersion) return;
      const access: SourceAccess = {
        ...known,
        version: rejectedVersion,
        verifiedUsers: known.isEnabled ? [] : known.verifiedUsers,
        // The version of etcd 3.4 will not show that a password has changed.
        ...(known.revision === 0 && known.passwords && { passwords: { ...known.passwords, version: "" } }),
      };
      await host.save({ access }, { ...(await host.auth()), generations: [] });
    });
  }

  async followPasswords(session: Session): Promise<void> {
    for (; ; await pause(session, passwordCheckMs)) {
      const { record, nowMs } = await this.host.view();
      if (!needsPasswords(record.access, nowMs)) this.problem = undefined;
      else if (!session.source.wasFrozen && snapshotWaitMs(record.passwordSnapshotsAtMs, nowMs) === 0)
        await this.#copyPasswords(session, nowMs);
    }
  }

  async #copyPasswords(session: Session, atMs: number): Promise<void> {
    try {
      const version = await this.sourceVersion(session);
      using snapshot = await downloadSnapshot(session, "passwordSnapshotsAtMs");
      await this.trustSource(session, { snapshot, version, atMs });
      this.problem = undefined;
    } catch (error) {
      if (!session.source.signal.aborted)
        this.problem = `cannot copy the source's passwords: ${messageOf(error)}`;
    }
  }

  /** Updates run one at a time, so that an older reading never replaces a newer one. */
  #inTurn(work: () => Promise<void>): Promise<void> {
    const update = this.#lastUpdate.then(work);
    this.#lastUpdate = Promise.allSettled([update]);
    return update;
  }

  /** `trusted` is a session with the same endpoint as `source`. */
  async #update(
    source: StandbySource,
    reading: AccessReading,
    trusted: Session | undefined,
    passwords?: Passwords,
  ): Promise<void> {
    const view = await this.host.view();
    const known = view.record.access;
    const isNew = passwords !== undefined || reading.version !== known?.version;
    const mayWithdraw = isLaterVersion(reading, known) && uncheckedVersionOf(reading) !== known?.version;
    if (!isNew || (trusted === undefined && !mayWithdraw)) return;
    const listed = { ...(await reading.contents()), generations: await source.generations() };
    const isChecked = trusted !== undefined && (passwords !== undefined || (await hasOwnRevision(trusted)));
    // Any client can change the users of a frozen etcd 3.4 or 3.5, so check for a freeze after reading them.
    const status = await source.status();
    const permitted = permittedChanges(status, view);
    if (isChecked && permitted === "all") return this.#store(source, reading, listed, passwords);
    if (mayWithdraw && permitted !== "none") await this.#storeRemovals(source, reading, listed, known!);
    if (status.refusal !== undefined) throw new Error(status.refusal);
    // The first copy must not store keys without their access control.
    if (known === undefined)
      throw new Error(status.isFrozen ? frozenSourceText : "cannot copy the source's users");
  }

  /** The source may have been restored with earlier users, so nothing that it grants is copied. */
  async #storeRemovals(
    source: StandbySource,
    reading: AccessReading,
    listed: ImportedAuth,
    known: SourceAccess,
  ): Promise<void> {
    const { host } = this;
    const access = { ...known, version: uncheckedVersionOf(reading), revision: reading.revision };
    const credentials = reading.isEnabled && { needsCredentials: true };
    if (!known.hasUsers) return host.save({ access, ...credentials });
    const own = await host.auth();
    const auth = commonAccess(own, withAuthOf(own, listed));
    const verifiedUsers = known.isEnabled ? await verifyOwnLogin(source, auth.users) : [rootName];
    await host.save(
      { access: { ...access, verifiedUsers }, ...credentials },
      { ...auth, generations: listed.generations },
    );
  }

  async #store(
    source: StandbySource,
    { version, revision, isEnabled }: AccessReading,
    listed: ImportedAuth,
    passwords: Passwords | undefined,
  ): Promise<void> {
    const { host } = this;
    const { record } = await host.view();
    const hadUsers = record.access?.hasUsers === true;
    const access: SourceAccess = {
      version,
      revision,
      isEnabled,
      hasUsers: listed.users.length > 0,
      passwords: passwords ? { version: passwords.version, atMs: passwords.atMs } : record.access?.passwords,
      verifiedUsers: [],
    };
    // The standby keeps its own users and roles until the source has users.
    if (!access.hasUsers && !hadUsers) return host.save({ access });
    const withHashes = passwords?.snapshot.auth() ?? (hadUsers ? await host.auth() : undefined);
    const users = withPasswordsOf(withHashes?.users ?? [], listed.users);
    // If the source has authentication disabled, a login is possible only with the standby's own root.
    const verifiedUsers = isEnabled ? await verifyOwnLogin(source, users) : [rootName];
    const generations = Array.from(passwords?.snapshot.generations() ?? [], ([user, generation]) => ({
      user,
      generation: BigInt(generation),
    }));
    await host.save(
      { access: { ...access, verifiedUsers }, ...(isEnabled && { needsCredentials: true }) },
      {
        ...withAuthOf(await host.auth(), { ...listed, users }),
        generations: [...generations, ...listed.generations],
      },
    );
  }
}

/** Which changes of users may be taken from a member that has this status after it has listed them. */
function permittedChanges(
  status: SourceStatus,
  { record, revision }: StandbyView,
): "all" | "removals" | "none" {
  // Listing the users has brought the member up to date, so a lower revision belongs to another history.
  if (status.revision < seenRevision(record, revision)) return "none";
  if (status.isFrozen) return freezesWeakly(status.version) ? "none" : "removals";
  return status.refusal === undefined ? "all" : "removals";
}

/** An online restore of the source compacts it, and the session may not have noticed that yet. */
function hasOwnRevision({ source, target }: Session): Promise<boolean> {
  const request = { key: allKeys.key, countOnly: true, revision: BigInt(target.revision) };
  return source.call("range", request, historyCheckTimeoutMs).then(
    () => true,
    () => false,
  );
}

/** Returns the standby's own user if the source still accepts the password that its stored hash stands for. */
async function verifyOwnLogin(source: StandbySource, users: readonly User[]): Promise<string[]> {
  const { login } = source.options;
  const hash = users.find((user) => nameOf(user) === login?.name)?.password;
  if (login === undefined || !hash?.length) return [];
  const isAccepted = await source.call("authenticate", login).catch(ignoring("authFailed", "authNotEnabled"));
  // bcrypt ignores all but the first 72 bytes.
  const password = Buffer.from(login.password).subarray(0, 72);
  return isAccepted && (await Bun.password.verify(password, hash).catch(() => false)) ? [login.name] : [];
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
  if (known === undefined || reading.revision < known.revision) return false;
  // Every etcd 3.4 has revision 0.
  return (
    reading.isEnabled || reading.revision > known.revision || (reading.revision === 0 && !known.isEnabled)
  );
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
