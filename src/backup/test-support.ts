/** A fake cluster for backup tests: an in-memory destination, a real state machine, and leader changes on demand. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { Entry } from "../consensus/types";
import { refuse } from "../base/errors";
import { newestLevel } from "../base/feature-level";
import { decodeCommand, encodeCommand } from "../member/requests/command-codec";
import { systemRng } from "../base/system";
import { type Command, CommandSchema } from "../proto/gen/keelson/command_pb";
import { StateMachine } from "../state/state-machine";
import { SnapshotWriter } from "../storage/etcd-files/snapshot-writer";
import { openStateDatabase } from "../storage/sqlite";
import { commandOf, replacesStore } from "./archived-entry";
import { BackupError } from "../destination/backup-error";
import { Catalog } from "./catalog";
import { type DestinationHealth, healthByDestination } from "./health";
import type { Leader } from "./leader";
import {
  backupProgressKind,
  backupScheduleKind,
  changedSchedule,
  type Progress,
  type Records,
  type StoredSchedule,
} from "../state/backup-records";
import { Runner } from "./runner";
import { checkSchedule, type ScheduleInput } from "../config/backups/schedule";
import type { Store } from "../destination/store";

export type CommandInit = Omit<MessageInitShape<typeof CommandSchema>, "$typeName" | "$unknown">;

export class TestCluster {
  readonly state: StateMachine;
  readonly entries: Entry[] = [];
  readonly log = {
    firstIndex: 1,
    read: (low: number, high: number) => this.entries.slice(low - 1, Math.min(high - 1, low + 2)),
  };
  nowMs = Date.UTC(2030, 0, 1);
  term = 0;
  forcedAtIndex: number | undefined;
  featureLevel: number = newestLevel;
  readonly warnings: string[] = [];
  progress: Progress | undefined;
  #stored: StoredSchedule = {
    schedule: checkSchedule({ when: "1h", to: ["/memory"], logInterval: "1s" }),
    setAtMs: 0,
  };
  readonly #revisionsBeforeRestores = new Map<number, number>();
  /** Runs before each access to the destination or the cluster. */
  step: (what: string) => unknown = () => {};

  readonly store: Store = {
    destination: "/memory",
    list: async (folder) => {
      await this.step("list");
      const prefix = folder === "" ? "" : `${folder}/`;
      return [...this.files.keys()]
        .filter((path) => path.startsWith(prefix))
        .map((path) => path.slice(prefix.length));
    },
    read: (path) => this.#read(path),
    size: async (path) => this.files.get(path)?.length,
    write: async (path, chunks) => {
      const bytes = Buffer.concat(await Array.fromAsync(chunks));
      await this.step(`write ${path}`);
      this.files.set(path, bytes);
    },
    remove: async (path) => {
      await this.step(`remove ${path}`);
      this.files.delete(path);
    },
  };

  /** The applied index of `database` must be 0. */
  constructor(
    readonly files = new Map<string, Buffer>(),
    database = openStateDatabase(":memory:"),
  ) {
    this.state = StateMachine.open(database);
  }

  get recipients(): readonly string[] {
    return this.#stored.recipients ?? [];
  }

  set recipients(recipients: readonly string[]) {
    this.#stored = changedSchedule(this.#stored, { recipients }, 0);
  }

  /** A cluster with the same log and the same destination, as after a copy of the whole disk. */
  clone(): TestCluster {
    const copy = new TestCluster(this.files);
    for (const { term, data } of this.entries) {
      copy.term = term;
      copy.#append(data.length === 0 ? undefined : decodeCommand(data));
    }
    copy.#stored = this.#stored;
    return Object.assign(copy, { nowMs: this.nowMs, progress: this.progress });
  }

  async *#read(path: string): AsyncIterable<Uint8Array> {
    await this.step(`read ${path}`);
    const bytes = this.files.get(path);
    if (bytes === undefined) throw new BackupError("missing", path);
    yield bytes;
  }

  /** What every member reports about the destination. */
  health(): DestinationHealth {
    return healthByDestination(recordsOf(this.#stored, this.progress), this.nowMs)[0]!;
  }

  contents() {
    return new Catalog(this.store).contents();
  }

  apply(init: CommandInit | undefined): void {
    const command =
      init && create(CommandSchema, { version: newestLevel, ...init, proposedAtMs: BigInt(++this.nowMs) });
    this.#append(command);
  }

  #append(command: Command | undefined): void {
    const index = this.entries.length + 1;
    if (replacesStore(command)) this.#revisionsBeforeRestores.set(index, this.state.revision);
    this.entries.push({
      kind: "command",
      index,
      term: this.term,
      data: command ? encodeCommand(command) : new Uint8Array(),
    });
    this.state.apply(index, this.term, command, true, this.entries.at(-1)!.data);
    while (this.state.pending) this.state.resume();
  }

  put(key: string, value = "1"): void {
    this.apply({ operation: { case: "put", value: { key: Buffer.from(key), value: Buffer.from(value) } } });
  }

  /** Begins a term, and returns its runner. */
  elect(schedule: Partial<ScheduleInput> = {}): Runner {
    const term = ++this.term;
    this.apply(undefined);
    const confirm = async (): Promise<void> => {
      await this.step("confirm");
      if (term !== this.term) throw refuse("leaderChanged");
    };
    const leader: Leader = {
      cluster: "0123456789abcdef",
      forcedAtIndex: this.forcedAtIndex,
      featureLevel: () => this.featureLevel,
      voters: () => [],
      pause: async (durationMs) => {
        this.nowMs += durationMs;
        await this.step("pause");
      },
      rng: systemRng,
      yield: async () => {},
      state: this.state,
      log: this.log,
      wallMs: () => this.nowMs,
      clockChecked: async () => {},
      monotonicMs: () => this.nowMs,
      isCurrent: () => term === this.term,
      confirm,
      lastRestoreIndex: () => this.entries.findLast((entry) => replacesStore(commandOf(entry)))?.index ?? 0,
      revisionBeforeRestore: (index) => this.#revisionsBeforeRestores.get(index),
      pin: async () => {
        this.state.flush();
        const writer = new SnapshotWriter(this.state.database);
        const file = Buffer.from(writer.read(0, writer.facts.bytes));
        return {
          ...writer.facts,
          read: async (offset, length) => file.subarray(offset, offset + length),
          close() {},
        };
      },
      recipients: () => this.recipients,
      recipientChanges: () => this.#stored.recipientChanges ?? 0,
      rememberReplaced: async () => {},
      inheritRecipients: async () => {},
      progress: () => this.progress,
      save: async (progress) => {
        await confirm();
        this.progress = progress;
        this.apply(undefined);
      },
      report: (level, message) => void (level === "warn" && this.warnings.push(message)),
      count() {},
    };
    return new Runner(
      leader,
      new Catalog(this.store),
      checkSchedule({ when: "1h", to: ["/memory"], logInterval: "off", ...schedule }),
    );
  }
}

/** The named records of a cluster with this schedule, and this progress for every destination. */
export function recordsOf(stored: StoredSchedule, progress?: Progress): Records {
  return {
    list: () => [],
    get({ id, codec }, name) {
      const value =
        id === backupScheduleKind.id ? stored : id === backupProgressKind.id ? progress : undefined;
      return value && { name, version: 1, value: codec.decode(JSON.stringify(value)) };
    },
  };
}
