/**
 * Encryption at rest in the simulator. An operator enables it, changes master keys and disables it, one host at a time,
 * and discards old master keys when the status allows it. Hosts crash meanwhile, and data keys rotate often.
 */
import { Database } from "bun:sqlite";
import { createCipheriv } from "node:crypto";
import { type FillRandom, Nonces } from "../../src/base/crypto/cipher";
import { DataKey, DataKeys } from "../../src/base/crypto/data-keys";
import type { SeededRng } from "../../src/base/rng";
import { firstKeyId, plainKeyId } from "../../src/base/crypto/seal";
import type { Member, MemberOptions } from "../../src/member/member";
import type { Disk } from "../../src/base/ports";
import { keysOf, neededKeysOf, withKeys } from "../../src/state/database/sealer";
import { StateMachine } from "../../src/state/state-machine";
import { KeyRing } from "../../src/storage/encryption/key-ring";
import { localMasterKey, type MasterKey } from "../../src/storage/encryption/master-key";
import { blockTable } from "../../src/storage/wal/block";
import {
  frameAlignment,
  frameHeaderBytes,
  FrameType,
  readFrameHeader,
  readRecord,
  RecordType,
  viewOf,
} from "../../src/storage/wal/format";
import type { VirtualClock } from "./clock";
import { PowerCutError } from "./disk";
import type { SimulatedHost } from "./host";
import { claim } from "./violation";

interface EncryptionContext {
  readonly seed: number;
  /** The mean time between two changes of a host's flags. */
  readonly meanMs: number;
  readonly clock: VirtualClock;
  readonly rng: SeededRng;
  readonly belonging: () => SimulatedHost[];
  readonly crash: (host: SimulatedHost, powerFails: boolean) => void;
  readonly start: (host: SimulatedHost) => void;
  readonly trace: (host: SimulatedHost, what: string) => void;
  readonly fail: (error: unknown) => void;
}

/** The flags of a host. Master keys are numbered. */
interface Flags {
  key?: number | undefined;
  oldKey?: number | undefined;
  /** The life that has read these flags. */
  life?: number;
  /** The data key for which "done" was last verified. */
  verified?: string | undefined;
}

const lookMs = 50;

export class SimulatedEncryption {
  readonly counts = new Map<string, number>();
  readonly #context: EncryptionContext;
  readonly #flags = new Map<SimulatedHost, Flags>();
  readonly #masterKeyIds = new Map<string, number>();
  readonly #nonces = new Set<string>();
  readonly #rotationMs: number;
  #masterKeys = 0;
  #stopped = false;

  constructor(context: EncryptionContext) {
    this.#context = context;
    this.#rotationMs = [4_000, 10_000, Infinity][context.rng.below(3)]!;
  }

  /** Checks every nonce until the returned function is called. */
  listen(): () => void {
    const original = DataKey.prototype.encryptInto;
    const used = (key: DataKey, nonce: Uint8Array): void => {
      const name = `${nonce.toHex()} under data key ${key.fingerprint}`;
      this.#guarded(() => claim(!this.#nonces.has(name), () => `the nonce ${name} is used twice`));
      this.#nonces.add(name);
    };
    DataKey.prototype.encryptInto = function (this: DataKey, target, offset, ...rest) {
      const end = original.call(this, target, offset, ...rest);
      used(this, target.slice(offset + 1, offset + 13));
      return end;
    };
    return () => void (DataKey.prototype.encryptInto = original);
  }

  /** Call this after any other observer of the host's disk was set. */
  attach(host: SimulatedHost): void {
    const { rng, clock, trace } = this.#context;
    this.#flags.set(host, { key: rng.below(3) === 0 ? ++this.#masterKeys : undefined });
    host.prepare = (disk) => this.#prepare(host, disk);
    const { beforeDiskCall } = host;
    host.beforeDiskCall = (call, path) => {
      beforeDiskCall?.(call, path);
      const isOurs =
        /keyring|\.converting$/.test(path) || (call === "syncDirectoryLater" && path === "/data");
      if (!isOurs) return;
      if (host.isDying || host.state === "down") throw new PowerCutError("the process has ended");
      if (this.#stopped || host.member === undefined || rng.below(12) > 0) return;
      this.#count("crashes while a key file is replaced");
      trace(host, `dies before ${call} of ${path}`);
      host.isDying = true;
      clock.after(0, () => this.#restart(host));
      throw new PowerCutError("the process has ended");
    };
  }

  /** What a server does before it starts its member. */
  async #prepare(host: SimulatedHost, disk: Disk): Promise<Partial<MemberOptions>> {
    const flags = this.#flags.get(host)!;
    flags.life = host.life;
    const fillRandom = seededRandom(`${this.#context.seed} ${host.name} ${host.life}`);
    const [masterKey, oldMasterKey] = await Promise.all(
      [flags.key, flags.oldKey].map(async (number) =>
        number === undefined ? undefined : this.#masterKey(number, fillRandom),
      ),
    );
    for (const name of disk.list("/data/previews")) disk.remove(`/data/previews/${name}`);
    const keyRing = await KeyRing.open({ directory: "/data", disk, masterKey, oldMasterKey, fillRandom });
    return { keyRing, dataKeyRotationMs: this.#stopped ? Infinity : this.#rotationMs };
  }

  async #masterKey(number: number, fillRandom: FillRandom): Promise<MasterKey> {
    const key = localMasterKey(
      Buffer.from(Bun.SHA256.hash(`master ${number}`, "hex"), "hex"),
      `key ${number}`,
      new Nonces(fillRandom),
    );
    this.#masterKeyIds.set(await key.currentId(), number);
    return key;
  }

  start(): void {
    this.#look();
  }

  #look(): void {
    const { clock, rng, meanMs, belonging } = this.#context;
    clock.after(lookMs, () => {
      for (const host of belonging()) {
        if (host.member === undefined || host.isDying || host.paused) continue;
        const { state } = host.member.storage.encryption.status();
        this.#guarded(() => this.#verify(host, host.member!));
        if (this.#stopped) continue;
        if (rng.below(meanMs / lookMs) === 0) this.#operate(host, host.member);
        else if (state.endsWith("ing") && rng.below(150) === 0) {
          this.#count(`crashes while ${state}`);
          this.#restart(host);
        }
      }
      this.#look();
    });
  }

  /** Changes the flags of a host as the manual allows it, and restarts it. */
  #operate(host: SimulatedHost, member: Member): void {
    const { rng, trace } = this.#context;
    const flags = this.#flags.get(host)!;
    const { masterKeyId, state } = member.storage.encryption.status();
    const needed = this.#masterKeyIds.get(masterKeyId ?? "");
    // The status of a member that is about to rewrap its keys does not show the new master key yet.
    const isRewrapping = flags.key !== undefined && needed !== flags.key;
    if (flags.life !== host.life || isRewrapping || (state.endsWith("ing") && rng.below(3) > 0)) return;
    const isDisabling = flags.key !== undefined && rng.below(2) === 0;
    const action = isDisabling ? "disables" : flags.key === undefined ? "enables" : "changes the master key";
    flags.key = isDisabling ? undefined : ++this.#masterKeys;
    flags.oldKey = needed;
    this.#count(action);
    trace(host, `${action}: key ${flags.key}, old key ${flags.oldKey}`);
    this.#restart(host);
  }

  #restart(host: SimulatedHost): void {
    const { clock, rng, crash, start } = this.#context;
    crash(host, rng.below(2) === 0);
    clock.after(rng.below(400), () => start(host));
  }

  /** A member that says that it is done has no row and no log entry in another form. */
  #verify(host: SimulatedHost, member: Member): void {
    const { state, dataKey, masterKeyId } = member.storage.encryption.status();
    const flags = this.#flags.get(host)!;
    if (flags.life === host.life && this.#masterKeyIds.get(masterKeyId ?? "") !== flags.oldKey)
      flags.oldKey = undefined;
    const form = state === "encrypted" || state === "off" ? `${state} ${dataKey?.fingerprint}` : undefined;
    const isNew = form !== flags.verified;
    flags.verified = form;
    if (form === undefined || !isNew || member.state.journal.isRedoingWrites) return;
    this.#count(`found ${state}`);
    const wrong = (what: string) => () =>
      `${host.name} says that it is ${state}, but has ${what} in another form`;
    claim(
      logKeyIdsOf(host).every((id) => id === (dataKey?.id ?? plainKeyId)),
      wrong("log entries"),
    );
    const { database } = member.state;
    const ids = database.query(rowKeyIdsSql).values().flat();
    claim(ids.length <= 1 && ids.every((id) => (id === "00") === (state === "off")), wrong("rows"));
    claim(neededKeysOf(database).join() === (dataKey?.fingerprint ?? ""), wrong("a key table"));
  }

  /** Causes no further faults or rotations. */
  stop(): void {
    this.#stopped = true;
    for (const { member } of this.#context.belonging())
      Object.assign(member?.options ?? {}, { dataKeyRotationMs: Infinity });
  }

  get areDone(): boolean {
    return this.#context
      .belonging()
      .every(({ member }) => member?.storage.encryption.status().progress === 1);
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  #guarded(check: () => void): void {
    try {
      check();
    } catch (error) {
      this.#context.fail(error);
    }
  }
}

/** The key ids of all rows that can be encrypted, in hexadecimal. */
const rowKeyIdsSql = `SELECT hex(substr(record, iif(substr(record, 1, 1) = x'01', 13, 1), 1)) FROM revisions
  UNION SELECT iif(typeof(value) = 'blob', hex(substr(value, 1, 1)), '00') FROM settings WHERE name NOT IN ('data-keys', 'feature_level')
  UNION SELECT iif(result >= x'80', hex(substr(result, 1, 1)), '00') FROM kept_results`;

/** The key ids of all entries in the files of the log, overwritten ones included. */
function logKeyIdsOf({ disk }: SimulatedHost): number[] {
  const ids = new Set<number>();
  for (const name of disk.list("/data/log")) {
    const bytes = disk.content(`/data/log/${name}`);
    const view = viewOf(bytes);
    for (let at = 0; at < bytes.length; at += frameAlignment) {
      const header = readFrameHeader(bytes, view, at);
      if (header?.type !== FrameType.batch) continue;
      const body = bytes.subarray(0, at + frameHeaderBytes + header.bodyLength);
      for (
        let offset = at + frameHeaderBytes, record;
        (record = readRecord(body, view, offset));
        offset += record.length
      ) {
        if (record.type === RecordType.block)
          ids.add(record.payload[8 + 4 * blockTable(record.payload)!.count]!);
        else if (record.type <= RecordType.configuration) ids.add(plainKeyId);
      }
    }
  }
  return [...ids];
}

/** The same name gives the same bytes. */
function seededRandom(name: string): FillRandom {
  const stream = createCipheriv(
    "aes-256-ctr",
    Buffer.from(Bun.SHA256.hash(name, "hex"), "hex"),
    new Uint8Array(16),
  );
  return (target) => target.set(stream.update(new Uint8Array(target.length)));
}

/** The keys that a copy of this database needs. */
export function keysOfCopy(database: Database): Uint8Array[] {
  return neededKeysOf(database).map((fingerprint) =>
    keysOf(database).withFingerprint(fingerprint, "a copy").reveal(),
  );
}

/**
 * Opens a copy of a database as the member with the keys `own` would build it from a snapshot: with its active key
 * only, or unencrypted.
 */
export function convertedCopy(bytes: Uint8Array, materials: readonly Uint8Array[], own: DataKeys): Database {
  const all = [...materials, ...(own.active === undefined ? [] : [own.active.reveal()])];
  const keys = new DataKeys(undefined, own.nonces.fillRandom);
  keys.set(
    all.map((material, at) => ({ id: firstKeyId + at, material, uses: 0 })),
    own.active === undefined ? plainKeyId : firstKeyId + materials.length,
  );
  const database = withKeys(Database.deserialize(Buffer.from(bytes)), keys);
  if (all.length === 0) return database;
  const state = StateMachine.open(database);
  while (!state.conversion.isResealed) state.conversionStep({ compression: true, nowMs: 0 }, 1_000, Infinity);
  state.journal.sealer.forgetOtherForms();
  state.flush();
  return database;
}
