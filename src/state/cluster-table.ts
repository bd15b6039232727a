/**
 * The replicated state besides keys and leases: members, alarms, cluster version and feature level. These rows rarely
 * change, so they use the drizzle ORM instead of the faster prepared statements.
 */
import type { Database } from "bun:sqlite";
import { clone, create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { eq } from "drizzle-orm";
import { type BunSQLiteDatabase, drizzle } from "drizzle-orm/bun-sqlite";
import { changed } from "../consensus/configuration";
import type { Configuration, ConfigurationChange } from "../consensus/types";
import { firstLevel } from "../base/feature-level";
import { compareIds, hexId, type MemberId, noMember } from "../base/ids";
import {
  type AlarmMember,
  AlarmMemberSchema,
  AlarmRequest_AlarmAction as AlarmAction,
  type AlarmRequest,
  AlarmType,
  type Member,
  MemberSchema,
} from "../proto/gen/etcd/rpc_pb";
import type { RefusalName } from "../base/errors";
import type { PublishMember, UpdateMember } from "../proto/gen/keelson/command_pb";
import { fieldsOf, textCodec } from "./database/codecs";
import { DamagedStateError } from "./database/damage";
import { clusterFates, declareValue } from "./database/kinds";
import type { Journal } from "./database/position";
import { type RowSum, rowChecksum, settingChecksum } from "../base/row-sum";
import { alarms, members, settings as settingRows } from "./database/schema";
import type { SettingsTable, StoredValue } from "./database/settings-table";

const fates = { scope: "replicated", ...clusterFates } as const;

export const clusterVersionKind = declareValue({ name: "cluster_version", codec: textCodec, ...fates });

interface StoredLevel {
  readonly level: number;
  /**
   * The id of any member, which ties the level to this cluster. A new cluster that is restored from a snapshot does not
   * know that id, so it ignores the stored level.
   */
  readonly member: MemberId;
}

export const featureLevelKind = declareValue<StoredLevel>({
  name: "feature_level",
  encryption: "none",
  codec: {
    encode: ({ level, member }) => `${level} ${hexId(member)}`,
    decode(text) {
      const [level, member] = fieldsOf(text, /^(\d+) ([\da-f]+)$/);
      return { level: Number(level), member: BigInt(`0x${member}`) };
    },
  },
  ...fates,
});

/** Reads the level without loading the state. Returns the first level if the row is missing or damaged. */
export function storedFeatureLevel(database: Database): number {
  const { name, codec } = featureLevelKind;
  const row = drizzle({ client: database })
    .select()
    .from(settingRows)
    .where(eq(settingRows.name, name))
    .get();
  return row?.checksum === settingChecksum(name, row?.value ?? "")
    ? codec.decode(row.value).level
    : firstLevel;
}

interface MemberRow {
  readonly member: Member;
  /** Removed members stay in the table, because an id must never be used again. */
  readonly removed: boolean;
}

export type ClusterReader = Readonly<
  Pick<
    ClusterTable,
    "members" | "configuration" | "isRemoved" | "removedCount" | "alarms" | "isRaised" | "version"
  >
>;

export class ClusterTable {
  readonly #members = new Map<MemberId, MemberRow>();
  #alarms: AlarmMember[] = [];
  readonly #version: StoredValue<string>;
  readonly #storedLevel: StoredValue<StoredLevel>;
  /** The highest version of commands and formats that all members support; see `base/feature-level.ts`. */
  featureLevel = firstLevel;
  readonly #tables: BunSQLiteDatabase;

  constructor(
    readonly journal: Journal,
    settings: SettingsTable,
  ) {
    this.#tables = drizzle({ client: journal.database });
    this.#version = settings.value(clusterVersionKind);
    this.#storedLevel = settings.value(featureLevelKind);
  }

  /** Reads and verifies the stored rows, and adds their checksums to `sum`. Load the `SettingsTable` first. */
  load(sum: RowSum): void {
    for (const row of this.#tables.select().from(members).all()) {
      check("a member", row.checksum, rowChecksum(row.member, row.removed), sum);
      const member = fromBinary(MemberSchema, row.member);
      this.#members.set(member.ID, { member, removed: row.removed !== 0 });
    }
    for (const row of this.#tables.select().from(alarms).all()) {
      check("an alarm", row.checksum, rowChecksum(row.alarm, 0), sum);
      this.#alarms.push(fromBinary(AlarmMemberSchema, row.alarm));
    }
    this.#sortAlarms();
    const stored = this.#storedLevel.get();
    if (stored !== undefined && this.#members.has(stored.member)) this.featureLevel = stored.level;
  }

  /** All members that were not removed, sorted by id. */
  members(): Member[] {
    const present: Member[] = [];
    for (const { member, removed } of this.#members.values()) if (!removed) present.push(member);
    return present.sort((a, b) => compareIds(a.ID, b.ID));
  }

  /** The voters and learners after the membership changes applied so far. */
  configuration(): Configuration {
    const present = this.members();
    return {
      voters: present.filter(({ isLearner }) => !isLearner).map(({ ID }) => ID),
      learners: present.filter(({ isLearner }) => isLearner).map(({ ID }) => ID),
    };
  }

  removedCount(): number {
    return this.#members.size - this.members().length;
  }

  /** True if the member with this id was removed from the cluster. Such an id can never be added again. */
  isRemoved(id: MemberId): boolean {
    return this.#members.get(id)?.removed ?? false;
  }

  /**
   * Applies a membership change, or returns the reason for refusing it. Earlier entries may have made the change
   * invalid since it was proposed. The caller must not pass a refused change to Raft. Every change that Raft would
   * ignore is refused here, so both agree on the members.
   */
  change(change: ConfigurationChange): RefusalName | undefined {
    const { type, memberId, context } = change;
    const given = context.length > 0 ? fromBinary(MemberSchema, context) : create(MemberSchema);
    const refusal = this.#changeRefusal(change, given);
    if (refusal !== undefined) return refusal;
    const member = this.#copyOf(memberId);
    if (type === "remove") {
      this.#save(member, true);
      return undefined;
    }
    // Fields that the change leaves empty keep their stored values, such as the name that the member published.
    if (given.name !== "") member.name = given.name;
    if (given.clientURLs.length > 0) member.clientURLs = given.clientURLs;
    if (given.peerURLs.length > 0) member.peerURLs = given.peerURLs;
    member.isLearner = type === "add-learner";
    this.#save(member, false);
    return undefined;
  }

  #changeRefusal(change: ConfigurationChange, given: Member): RefusalName | undefined {
    const { type, memberId } = change;
    const known = this.#members.get(memberId);
    if (known?.removed === true) return "memberNotFound";
    if (changed(this.configuration(), change) === undefined) {
      if (type !== "remove") return "memberExist";
      return known === undefined ? "memberNotFound" : "memberNotEnoughStarted";
    }
    return type !== "remove" && this.#isTaken(given.peerURLs, memberId) ? "peerURLExist" : undefined;
  }

  /** True when a member other than `id` has one of the URLs. */
  #isTaken(peerUrls: readonly string[], id: MemberId): boolean {
    return this.members().some(
      ({ ID, peerURLs }) => ID !== id && peerURLs.some((url) => peerUrls.includes(url)),
    );
  }

  publish({ memberId, name, clientUrls }: PublishMember): void {
    if (this.isRemoved(memberId)) return;
    const member = this.#copyOf(memberId);
    member.name = name;
    member.clientURLs = clientUrls;
    this.#save(member, false);
  }

  /**
   * Changes a member's peer URLs, or returns the reason for refusing. A learner stays a learner, unlike in etcd (bug
   * #21736).
   */
  update({ memberId, peerUrls }: UpdateMember): RefusalName | undefined {
    const known = this.#members.get(memberId);
    if (known === undefined || known.removed) return "memberNotFound";
    if (this.#isTaken(peerUrls, memberId)) return "peerURLExist";
    const member = this.#copyOf(memberId);
    member.peerURLs = peerUrls;
    this.#save(member, false);
    return undefined;
  }

  /** Returns a copy of the stored member for the caller to change and save. Creates a new member if `id` is unknown. */
  #copyOf(id: MemberId): Member {
    const known = this.#members.get(id);
    return known === undefined ? create(MemberSchema, { ID: id }) : clone(MemberSchema, known.member);
  }

  #save(member: Member, removed: boolean): void {
    const before = this.#members.get(member.ID);
    if (before !== undefined) {
      const bytes = toBinary(MemberSchema, before.member);
      this.journal.position.rows.subtract(rowChecksum(bytes, before.removed ? 1 : 0));
    }
    const row = {
      id: idBytes(member.ID),
      removed: removed ? 1 : 0,
      member: Buffer.from(toBinary(MemberSchema, member)),
      checksum: 0,
    };
    row.checksum = this.journal.added(row.member, row.removed);
    this.journal.write(row.member.length + 32);
    this.#write(
      this.#tables.insert(members).values(row).onConflictDoUpdate({ target: members.id, set: row }),
    );
    this.#members.set(member.ID, { member, removed });
  }

  alarms(): AlarmMember[] {
    return [...this.#alarms];
  }

  isRaised(alarm: AlarmType): boolean {
    // Called for every read and write. Almost always there is no alarm, so that is checked first.
    return this.#alarms.length > 0 && this.#alarms.some((raised) => raised.alarm === alarm);
  }

  /** Lists, raises or disarms alarms, depending on `action`. Returns the alarms concerned (E15). */
  alarm({ action, memberID, alarm }: AlarmRequest): AlarmMember[] {
    if (action === AlarmAction.GET) {
      return this.#alarms.filter((raised) => alarm === AlarmType.NONE || raised.alarm === alarm);
    }
    if (alarm === AlarmType.NONE) return [];
    const raised = this.#alarms.find((other) => other.alarm === alarm && other.memberID === memberID);
    if (action === AlarmAction.ACTIVATE) {
      if (raised !== undefined) return [raised];
      const added = create(AlarmMemberSchema, { memberID, alarm });
      const bytes = Buffer.from(toBinary(AlarmMemberSchema, added));
      this.journal.write(bytes.length + 16);
      this.#write(this.#tables.insert(alarms).values({ alarm: bytes, checksum: this.journal.added(bytes) }));
      this.#alarms.push(added);
      this.#sortAlarms();
      return [added];
    }
    if (action !== AlarmAction.DEACTIVATE || raised === undefined) return [];
    const bytes = Buffer.from(toBinary(AlarmMemberSchema, raised));
    this.journal.write(bytes.length);
    this.#write(this.#tables.delete(alarms).where(eq(alarms.alarm, bytes)));
    this.journal.position.rows.subtract(rowChecksum(bytes, 0));
    this.#alarms = this.#alarms.filter((other) => other !== raised);
    return [raised];
  }

  #write(statement: { run(): unknown }): void {
    statement.run();
    this.journal.kept?.wrote(() => void statement.run());
  }

  #sortAlarms(): void {
    this.#alarms.sort((a, b) => a.alarm - b.alarm || compareIds(a.memberID, b.memberID));
  }

  get version(): string | undefined {
    return this.#version.get();
  }

  setVersion(version: string): void {
    this.#version.set(version);
  }

  /** Raises the cluster's feature level. A lower level changes nothing. */
  raiseLevel(level: number): void {
    if (level <= this.featureLevel) return;
    this.featureLevel = level;
    this.#storedLevel.set({ level, member: this.members()[0]?.ID ?? noMember });
  }
}

function check(what: string, stored: number, computed: number, sum: RowSum): void {
  if (stored !== computed) throw new DamagedStateError(`the row of ${what} does not match its checksum`);
  sum.add(stored);
}

function idBytes(id: MemberId): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, id));
  return bytes;
}
