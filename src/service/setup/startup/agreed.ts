/** Reads and writes the record of the file that a majority last agreed on. */
import { rootName } from "../../../state/auth/auth-table";
import { type RecordReader, recordLimits } from "../../../state/database/named-records";
import { agreedSetupKind } from "../../../state/setup";
import type { Plan, SetupObject } from "../section";
import type { Setup } from "../setup";
import { isSame, labelOf, type Objects, objectsOf, type State } from "./objects";
import { weakensEncryption } from "./recipients";
import { fileOf, type SetupFile, type SourceName } from "./sources";

/** Stored as compressed JSON. Each password in it is a bcrypt hash. */
export interface Agreed {
  /** A bcrypt hash of the whole file, including its passwords. */
  readonly hash: string;
  readonly file: SetupFile;
  /**
   * The last listed values of root, authentication and the backup settings. Omitting these from a file does not remove
   * them.
   */
  readonly lasting: SetupFile;
  /** The labels of the objects that `keelson apply` has changed since the file took effect. */
  readonly overridden: readonly string[];
}

/**
 * Returns a predicate for whether an object in `objects` has the value in `file` or in `lasting`. An absent object
 * matches if `file` omits it.
 */
export function matcherOf(
  { file, lasting }: Agreed,
  objects: Objects,
  state: State,
): (object: SetupObject) => boolean {
  const [listed, former] = [objectsOf(file, state), objectsOf(lasting, state)];
  return (object) =>
    isSame(object, listed, objects) || (former.has(labelOf(object)) && isSame(object, former, objects));
}

/** The record is split into parts. The size limit applies to their base64 encoding. */
const partBytesMax = (recordLimits.valueBytes / 4) * 3;

function partNames(records: RecordReader, source: SourceName): string[] {
  const count = records.namesOf(agreedSetupKind).filter((name) => name.startsWith(`${source} `)).length;
  return Array.from({ length: count }, (_, at) => `${source} ${at}`);
}

/** A snapshot of one source's record. Writes through it are refused if the record has changed since it was read. */
export class AgreedRecord {
  readonly value: Agreed | undefined;
  readonly #versions: ReadonlyMap<string, number>;

  constructor(
    records: RecordReader,
    private readonly source: SourceName,
  ) {
    const parts = partNames(records, source).map((name) => records.get(agreedSetupKind, name)!);
    this.#versions = new Map(parts.map(({ name, version }) => [name, version]));
    if (parts.length === 0) return;
    const json = Bun.zstdDecompressSync(Buffer.concat(parts.map(({ value }) => value)));
    this.value = JSON.parse(json.toString()) as Agreed;
  }

  /** Records `file` as the one in effect. */
  async planNext(file: SetupFile, hash: string, plan: Plan): Promise<void> {
    const users = [];
    for (const user of file.users ?? []) {
      const { name, password } = user;
      users.push(password === undefined ? user : { ...user, password: await hashOf(name, password, plan) });
    }
    const before = this.value?.lasting ?? {};
    // A rejected recipient list is not applied. Keep the previous list, so that the next rotation finds the recipients
    // unchanged.
    const isRefused = file.recipients !== undefined && weakensEncryption(file.recipients, plan);
    const lasting = {
      users: [...users, ...(before.users ?? [])].filter(({ name }) => name === rootName).slice(0, 1),
      authentication: file.authentication ?? before.authentication,
      backup: file.backup ?? before.backup,
      recipients: (isRefused ? undefined : file.recipients) ?? before.recipients,
    };
    this.#plan({ hash, file: { ...file, users }, lasting, overridden: [] } as Agreed, plan);
  }

  /**
   * Marks the objects that `keelson apply` changes. Otherwise, if such a change is revoked before the same file is
   * rolled out, the object would match the previous file again, and the rollout would undo the revocation.
   */
  async planCommand(setup: Setup, plan: Plan): Promise<void> {
    if (this.value === undefined) return;
    const { state } = plan.member;
    const listed = objectsOf(fileOf(setup), state);
    const matches = matcherOf(this.value, listed, state);
    const overridden = new Set(this.value.overridden);
    for (const [label, object] of listed) {
      if (object.kind === "password" || matches(object)) overridden.delete(label);
      else overridden.add(label);
    }
    const lasting = { ...this.value.lasting };
    // Forget the last listed value of a setting that is turned off, so that turning it on again counts as a change.
    for (const kind of ["authentication", "backup", "recipients"] as const) {
      const label = labelOf({ kind });
      const isTurnedOff = listed.has(label) && listed.get(label)!.value === undefined;
      if (isTurnedOff && this.value.file[kind] === undefined) delete lasting[kind];
    }
    await this.#planUpdate({ ...this.value, lasting, overridden: [...overridden] }, setup.users, plan);
  }

  /** Updates the recorded password hashes. `users` has the plaintext passwords of the file in effect. */
  async planCurrentHashes(users: Setup["users"], plan: Plan): Promise<void> {
    if (this.value !== undefined) await this.#planUpdate(this.value, users, plan);
  }

  /**
   * Writes `agreed` if it differs from the record. Setting the same password again produces a new salted hash, so this
   * also records a user's current hash if both hashes match the plaintext password in `known`.
   */
  async #planUpdate(agreed: Agreed, known: Setup["users"], plan: Plan): Promise<void> {
    const next = structuredClone(agreed);
    const passwords = new Map(known?.map(({ name, password }) => [name, password]));
    const planned = new Map(plan.command.users.map((user) => [Buffer.from(user.name).toString(), user]));
    for (const user of [...(next.file.users ?? []), ...(next.lasting.users ?? [])]) {
      const password = passwords.get(user.name);
      const current = (planned.get(user.name) ?? plan.member.state.auth.user(user.name))?.password;
      if (password === undefined || user.password === undefined || current === undefined) continue;
      const currentHash = Buffer.from(current).toString();
      if (currentHash === user.password || !(await plan.passwords.matches(password, current))) continue;
      if (await plan.passwords.matches(password, Buffer.from(user.password))) user.password = currentHash;
    }
    if (!Bun.deepEquals(next, this.value)) this.#plan(next, plan);
  }

  #plan(agreed: Agreed, plan: Plan): void {
    const bytes = Bun.zstdCompressSync(JSON.stringify(agreed));
    const count = Math.ceil(bytes.length / partBytesMax);
    for (let at = 0; at < Math.max(count, this.#versions.size); at++) {
      const name = `${this.source} ${at}`;
      const part = at < count ? bytes.subarray(at * partBytesMax, (at + 1) * partBytesMax) : undefined;
      plan.record(agreedSetupKind, name, part, this.#versions.get(name) ?? 0);
    }
  }
}

/** Returns the user's current hash if it matches the password, and otherwise the hash that the plan would set. */
async function hashOf(name: string, password: string, { member, passwords }: Plan): Promise<string> {
  const current = member.state.auth.user(name)?.password;
  const isCurrent = current !== undefined && (await passwords.matches(password, current));
  return isCurrent ? Buffer.from(current).toString() : passwords.hash(name, password);
}
