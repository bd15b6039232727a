/**
 * Declarations of the data in the `settings` table. A kind has a row name or a prefix of row names, a codec, and its
 * fates. `state/stored-kinds.ts` lists all kinds.
 */
import { assert } from "../../base/assert";
import { messageOf } from "../../base/errors";
import type { Codec } from "./codecs";
import { DamagedStateError } from "./damage";

/** What happens to the rows of a kind. Restarts and the snapshots that members send each other always keep them. */
export interface Fates {
  /**
   * When a snapshot is restored into a running cluster (`state/restore/graft.ts`):
   * - "from-cluster": the cluster keeps its own rows.
   * - "with-users": the snapshot's rows replace them if users are restored too.
   * - "from-snapshot": the snapshot's rows replace them. Use it for data that describes how its keys are stored.
   * - "drop": no rows remain. Use it for data that refers to past revisions.
   */
  readonly restore: "from-cluster" | "with-users" | "from-snapshot" | "drop";
  /** When a snapshot becomes the first state of a new cluster (`state/restore/rebase.ts`). */
  readonly rebase: "keep" | "drop";
  /**
   * When the state is written in etcd's format, as in `snapshot save` and backups (`storage/etcd-files/export.ts`):
   * - "keep": the rows are stored in Keelson's own bucket, which etcd ignores.
   * - "keep-unless-compacted": the same, but they are not read back if etcd has compacted the file.
   * - "translate": the export converts them to etcd's own data. Only such data takes part in a live migration.
   * - "drop": the file does not contain them.
   */
  readonly export: "keep" | "keep-unless-compacted" | "translate" | "drop";
}

/** Data about the cluster that a new cluster inherits from a snapshot. */
export const clusterFates = { restore: "from-cluster", rebase: "keep", export: "keep" } as const;
/** Data that a restore into a running cluster invalidates, but that a new cluster inherits. */
export const historyFates = { restore: "drop", rebase: "keep", export: "keep" } as const;
/** Data that applies only to the cluster that wrote it. */
export const transientFates = { restore: "from-cluster", rebase: "drop", export: "drop" } as const;
/** Data that describes how the rows of one database are stored. */
export const encodingFates = { restore: "from-snapshot", rebase: "keep", export: "drop" } as const;

/**
 * "replicated" data is equal on all members at one applied index, and a member whose copy differs is fenced
 * (`stored-hashes.ts`). Data that depends on a member's flags, timing or release must be "local".
 */
export type Scope = "replicated" | "local";

interface Declaration<Value> extends Fates {
  readonly scope: Scope;
  /**
   * The feature level that introduces this kind. Set it for every new kind. Below that level, comparisons and online
   * restores treat the kind as unknown, because members of older releases do.
   */
  readonly fromLevel?: number;
  readonly codec: Codec<Value>;
  /**
   * With encryption at rest, the value and the key of a row are encrypted, and all keys are held in memory. Exceptions:
   * - "value-only": the key is a number that reveals nothing.
   * - "none": the row must be readable without a data key.
   */
  readonly encryption?: "value-only" | "none";
}

/** One row, held in memory. */
export interface ValueKind<Value> extends Declaration<Value> {
  readonly layout: "value";
  readonly name: string;
}

/**
 * One row for each key, named by the prefix and the encoded key. The rows of a "map" are held in memory. There may be
 * millions of "bulk" rows, so these are read on demand; their encoded keys must be printable ASCII.
 */
export interface KeyedKind<Key, Value, Layout = "map" | "bulk"> extends Declaration<Value> {
  readonly layout: Layout;
  readonly prefix: string;
  readonly key: Codec<Key>;
}

/** Named records, which any member can change through the log (`state/database/named-records.ts`). */
export interface RecordKind<Value> extends Declaration<Value> {
  readonly layout: "record";
  /** `RecordChange.kind` in the log. */
  readonly id: string;
  readonly prefix: string;
  /** Versions are counted by the running cluster, so records cannot come from a snapshot. */
  readonly restore: "from-cluster" | "drop";
  /** For a kind that was added without a feature level. Older releases hash it with the records that they do not know. */
  readonly isHashedAsUnknown?: true;
}

export type Kind = ValueKind<unknown> | KeyedKind<unknown, unknown> | RecordKind<unknown>;

/** The names of all bulk rows begin with this character, so they sort after all other rows. */
export const bulkPrefix = "~";
export const recordPrefix = "record:";

export function declareValue<Value>(kind: Omit<ValueKind<Value>, "layout">): ValueKind<Value> {
  return { ...kind, layout: "value" };
}

export function declareMap<Key, Value>(
  kind: Omit<KeyedKind<Key, Value>, "layout">,
): KeyedKind<Key, Value, "map"> {
  return { ...kind, layout: "map" };
}

export function declareBulk<Key, Value>(
  kind: Omit<KeyedKind<Key, Value>, "layout">,
): KeyedKind<Key, Value, "bulk"> {
  return { ...kind, layout: "bulk" };
}

/** Named records change only through the log, so they are always replicated. */
export function declareRecords<Value>(
  kind: Omit<RecordKind<Value>, "layout" | "prefix" | "scope">,
): RecordKind<Value> {
  return {
    ...kind,
    layout: "record",
    scope: "replicated",
    prefix: `${recordPrefix}[${JSON.stringify(kind.id)},`,
  };
}

/** A set of kinds in which no row name belongs to two kinds. */
export class Catalog {
  readonly #kinds = new Set<Kind>();

  constructor(kinds: readonly Kind[]) {
    for (const kind of kinds) this.add(kind);
  }

  add(kind: Kind): void {
    const start = startOf(kind);
    assert(/^[ -&(-~]+$/.test(start), `the name "${start}" must be printable ASCII without apostrophes`);
    assert(
      kind.layout === "bulk" ? start.startsWith(bulkPrefix) : start < bulkPrefix,
      `the name "${start}" must begin with "${bulkPrefix}" if and only if it is declared as bulk data`,
    );
    for (const other of this.#kinds) {
      const overlaps = owns(other, start) || owns(kind, startOf(other));
      assert(
        !overlaps || refines(kind, other) || refines(other, kind),
        `the stored record types "${start}" and "${startOf(other)}" overlap`,
      );
    }
    this.#kinds.add(kind);
  }

  /** Fails for a kind that restore and export would not know. */
  require(kind: Kind): void {
    if (this.#kinds.has(kind)) return;
    assert(false, `the stored record type "${startOf(kind)}" is not listed in state/stored-kinds.ts`);
  }

  where(test: (kind: Kind) => boolean): Kind[] {
    return [...this.#kinds].filter(test);
  }

  /** Returns the kinds that every member of a cluster at this feature level knows. */
  knownAt(level: number): Kind[] {
    return this.where(({ fromLevel = 0 }) => fromLevel <= level);
  }

  /** The kind of a row. Undefined for a row that only a newer release knows. */
  kindOf(name: string): Kind | undefined {
    let found: Kind | undefined;
    for (const kind of this.#kinds) if (owns(kind, name) && found?.layout !== "record") found = kind;
    return found;
  }
}

/** Each kind of named record takes its rows from the map of all named records. */
function refines(kind: Kind, other: Kind): boolean {
  return kind.layout === "record" && other.layout === "map" && other.prefix === recordPrefix;
}

function startOf(kind: Kind): string {
  return kind.layout === "value" ? kind.name : kind.prefix;
}

/** The name of a kind in hashes and messages, such as "auth user" or "quota record". */
export function labelOf(kind: Kind): string {
  if (kind.layout === "record") return kind.isHashedAsUnknown ? "record" : `${kind.id} record`;
  return startOf(kind).replaceAll(/^~|[ :]$/g, "");
}

export function owns(kind: Kind, name: string): boolean {
  return kind.layout === "value" ? name === kind.name : name.startsWith(kind.prefix);
}

/** An SQL condition on the `settings` table that selects the rows of these kinds. */
export function rowsOfKinds(kinds: readonly Kind[]): string {
  const conditions = kinds.map((kind) =>
    kind.layout === "value"
      ? `name = '${kind.name}'`
      : `name GLOB '${kind.prefix.replaceAll(/[*?[]/g, "[$&]")}*'`,
  );
  return `(${conditions.join(" OR ") || "false"})`;
}

/** Decodes the value or the key of the row `name`. @throws {DamagedStateError} */
export function decodeStored<Value>(codec: Codec<Value>, name: string, text: string): Value {
  try {
    return codec.decode(text);
  } catch (error) {
    throw new DamagedStateError(`the setting ${name.slice(0, 100)} is not valid (${messageOf(error)})`);
  }
}

/** The key in the name of a row of this kind. @throws {DamagedStateError} */
export function keyOf<Key>(kind: KeyedKind<Key, unknown>, name: string): Key {
  return decodeStored(kind.key, name, name.slice(kind.prefix.length));
}
