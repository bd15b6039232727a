/**
 * Restores snapshots into the running cluster, with the real coordinator, staging, graft and clean-up. The model
 * (`../model/restores-model.ts`) knows what each entry must do. This file checks what callers are told, the state of
 * each member after a restore, and when files are removed.
 */
import { createHash } from "node:crypto";
import { basename, dirname } from "node:path";
import { create } from "@bufbuild/protobuf";
import { nobody } from "../../src/api/caller";
import { GrpcCode, messageOf, StoreError } from "../../src/base/errors";
import type { Rng } from "../../src/base/rng";
import type { Member } from "../../src/member/member";
import { decodeCommand } from "../../src/member/requests/command-codec";
import type { Disk } from "../../src/base/ports";
import { PutRequestSchema, RangeRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { rebaseState } from "../../src/state/restore/rebase";
import { storedRestores } from "../../src/state/restore/restores";
import type { StateMachine } from "../../src/state/state-machine";
import { modelRecord } from "../model/kv-model";
import type { ModelRestore, ModelSnapshot } from "../model/restores-model";
import type { VirtualClock } from "./clock";
import { sameRecords } from "./compare";
import { PowerCutError } from "./disk";
import type { SimulatedHost } from "./host";
import type { LeaseJudge } from "./lease-judge";
import type { Links } from "./links";
import type { Truth } from "./truth";
import { claim } from "./violation";
import { neededKeysOf } from "../../src/state/database/sealer";
import { convertedCopy, keysOfCopy } from "./encryption";

interface RestoresContext {
  readonly truth: Truth;
  readonly leases: LeaseJudge;
  readonly clock: VirtualClock;
  readonly links: Links;
  readonly rng: Rng;
  /** The mean time between two restores. */
  readonly meanMs: number;
  /** Whether members are added and removed in this run. */
  readonly changesMembers: boolean;
  /** The hosts whose members are in the applied configuration. */
  belonging(): readonly SimulatedHost[];
  crash(host: SimulatedHost, powerFails: boolean): void;
  start(host: SimulatedHost): void;
  trace(host: SimulatedHost | undefined, what: string): void;
  fail(error: unknown): void;
}

interface Snapshot {
  /** The data keys that `bytes` need. */
  readonly keys: readonly Uint8Array[];
  /** If not 0, the snapshot is that of a cluster which was restored from it with a revision this much higher. */
  readonly bump: number;
  readonly bytes: Uint8Array;
  readonly contents: ModelSnapshot;
}

/** One call of a coordinator. */
interface Attempt {
  readonly host: SimulatedHost;
  readonly life: number;
  state: "open" | "done" | "refused" | "unknown";
}

const stagedFolder = "/data/restores";
const everything = create(RangeRequestSchema, { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) });
/** These puts are to fill the log's segments, so they must not compress, neither alone nor together. */
const fillers = Array.from({ length: 20 }, (_, number) => {
  const value = createHash("shake256", { outputLength: 600 }).update(String(number)).digest();
  return create(PutRequestSchema, { key: Buffer.from("filler"), value });
});
const readingCalls: ReadonlySet<keyof Disk> = new Set(["list", "sizeBytes"]);

export class SimulatedRestores {
  readonly counts = new Map<string, number>();
  readonly #context: RestoresContext;
  readonly #snapshots: Snapshot[] = [];
  /** By the `source` of their restores. */
  readonly #attempts = new Map<string, Attempt>();
  /** The checksums of the staged files that were damaged, and may therefore be removed, by host and restore. */
  readonly #damaged = new Map<string, number | undefined>();
  /** A member crashes at one of this many disk calls while it applies a restore. 0 means never. */
  readonly #crashEvery: number;
  #stopped = false;

  constructor(context: RestoresContext) {
    this.#context = context;
    this.#crashEvery = this.#oneOf([0, 0, 8, 20])!;
  }

  start(): void {
    const { clock, rng, meanMs } = this.#context;
    const delayMs = -Math.log(1 - rng.below(1_000_000) / 1_000_000) * meanMs;
    clock.after(rng.below(Math.ceil(delayMs) + 1), () => this.#takeSnapshot());
    clock.after(delayMs, () => {
      if (this.#stopped) return;
      this.#restore();
      // Sometimes a second coordinator competes with the first.
      if (rng.below(5) === 0) this.#later(300, () => this.#restore());
      this.start();
    });
  }

  /** Begins no further restores, and causes no further faults. */
  stop(): void {
    this.#stopped = true;
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  #oneOf<Item>(items: readonly Item[]): Item | undefined {
    return items[this.#context.rng.below(Math.max(1, items.length))];
  }

  #later(withinMs: number, work: () => void): void {
    const { clock, rng } = this.#context;
    clock.after(rng.below(withinMs), () => {
      if (!this.#stopped) work();
    });
  }

  #running(): SimulatedHost[] {
    return this.#context.belonging().filter(({ member }) => member !== undefined);
  }

  /** Runs a request on a member. Refusals are expected. */
  #ask(host: SimulatedHost | undefined, request: (member: Member) => Promise<unknown>): void {
    host?.enter(host.life, () => {
      if (host.member === undefined) return;
      request(host.member).catch((error: unknown) => {
        if (!(error instanceof StoreError)) this.#context.fail(error);
      });
    });
  }

  // Snapshots and restores.

  /** Copies the database of a member that has applied everything, together with the model. */
  #takeSnapshot(): void {
    const { truth, rng } = this.#context;
    const host = this.#running().find(({ member }) => member!.state.appliedIndex === truth.appliedIndex);
    if (this.#stopped || host === undefined || host.paused || host.databases.full) return;
    host.enter(host.life, () => {
      const { state } = host.member!;
      const { housekeeping } = host.member!.storage;
      if (state.pending || housekeeping.holding || host.member!.stopping) return;
      state.flush();
      if (state.journal.flushable) return;
      const { model, users } = truth;
      // The snapshot of another cluster may be ahead of this one.
      const bump = rng.below(4) === 0 ? rng.below(20_000) : 0;
      const contents = {
        revision: model.revision + bump,
        keys: model.live("\0", "\0", model.revision),
        leases: structuredClone(model.leases),
        users: users.copy(),
      };
      this.#snapshots.push({
        bytes: state.database.serialize(),
        keys: keysOfCopy(state.database),
        bump,
        contents,
      });
      if (this.#snapshots.length > 3) this.#snapshots.shift();
    });
  }

  #restore(): void {
    const { rng } = this.#context;
    const snapshot = this.#oneOf(this.#snapshots);
    const host = this.#oneOf(this.#running());
    if (snapshot === undefined || host === undefined) return;
    // A member that misses the restore later applies it, or skips it with a snapshot from the leader.
    const absent = this.#oneOf(this.#running())!;
    if (rng.below(4) === 0 && absent !== host) this.#crash(absent, 10_000);
    if (rng.below(6) === 0) this.#later(400, () => this.#crash(host, 10_000));
    if (rng.below(4) === 0) this.#later(200, () => this.#damageStagedFile());
    this.#ask(host, (member) => this.#coordinate(host, member, snapshot));
  }

  async #coordinate(host: SimulatedHost, member: Member, snapshot: Snapshot): Promise<void> {
    const { truth, rng, trace } = this.#context;
    const { contents } = snapshot;
    const { bytes, dataKeys } = stagedFileOf(snapshot, member);
    if (host.disk.freeBytes("/data") < bytes.length) return;
    const source = `snapshot ${this.#attempts.size + 1}`;
    const path = `/data/previews/${source}`;
    const file = host.disk.open(path, "create");
    file.write(0, bytes);
    file.close();
    const attempt: Attempt = { host, life: host.life, state: "open" };
    this.#attempts.set(source, attempt);
    truth.restores.snapshots.set(source, contents);
    const isCutOff = rng.below(4) === 0;
    const progress = (stagedBytes: number): void => {
      if (isCutOff && stagedBytes === bytes.length) this.#delayMessages(host);
    };
    const job = { caller: nobody, canceled: false, progress };
    if (rng.below(10) === 0) this.#later(100, () => (job.canceled = true));
    const sha256 = Bun.SHA256.hash(bytes, "hex");
    const withUsers = rng.below(2) === 0;
    const request = {
      source,
      snapshotRevision: contents.revision,
      bytes: bytes.length,
      sha256,
      withUsers,
      ...(dataKeys.length > 0 && { dataKeys }),
    };
    this.#count("started");
    trace(host, `restores ${source} of revision ${contents.revision}`);
    const outcome = await member.storage.restore.coordinator
      .replace(path, request, job)
      .catch((error: unknown) => ({
        error,
      }));
    if (!isAlive(attempt)) return;
    const done = this.#modelOf(source)?.done;
    if ("error" in outcome) {
      const { error } = outcome;
      attempt.state = error instanceof StoreError && error.code === GrpcCode.aborted ? "refused" : "unknown";
      trace(host, `${source}: ${messageOf(error)}`);
      claim(attempt.state === "refused" || member.stopping, () => `${source} failed: ${messageOf(error)}`);
      this.#checkRefusal(source);
    } else {
      attempt.state = "done";
      const { index, revision, revisionBefore } = outcome.done;
      claim(
        Bun.deepEquals({ index, revision, revisionBefore }, done),
        () => `P1: ${source} was said to be restored at ${index}, the model says ${JSON.stringify(done)}`,
      );
    }
    this.#count(`reported as ${attempt.state}`);
    await host.disk.removeTree(path);
  }

  #modelOf(source: string): ModelRestore | undefined {
    return this.#context.truth.restores.all.values().find((restore) => restore.source === source);
  }

  #checkRefusal(source: string): void {
    claim(
      this.#attempts.get(source)!.state !== "refused" || this.#modelOf(source)?.done === undefined,
      () => `P18: the restore of ${source} was said to have failed, and has replaced the store`,
    );
  }

  #confirm(id: string): void {
    this.#ask(this.#oneOf(this.#running()), async (member) => {
      await member.storage.restore.coordinator.confirm(id, nobody);
      claim(this.#context.truth.restores.all.get(id)!.confirmed, () => `P1: ${id} is not confirmed`);
    });
  }

  /** Called when a member has switched to another database: after a restore, or after a snapshot from the leader. */
  stateReplaced(host: SimulatedHost, state: StateMachine): void {
    const { truth, leases, clock, trace } = this.#context;
    const { appliedIndex: index, revision } = state;
    const isFirst = index > truth.appliedIndex;
    if (isFirst) {
      const { term, data } = truth.committed[index]!;
      const result = { kind: "nothing", revision } as const;
      truth.applied(index, term, decodeCommand(data), result, undefined, clock.monotonicMs(), host.name);
    }
    const restores = [...truth.restores.all.values()];
    const restore = restores.find(({ done }) => done?.index === index);
    if (restore === undefined) {
      claim(!isFirst, () => `${host.name} replaced its state at ${index}, where no restore is pending`);
      if (truth.restores.isBetween(this.#revisionOf(host), revision)) this.#count("skipped by a snapshot");
      return;
    }
    trace(host, `has restored ${restore.source} at ${index}`);
    checkState(host.name, state, restore);
    if (!isFirst) return;
    this.#count("completed");
    this.#checkRefusal(restore.source);
    leases.restored(clock.monotonicMs());
    this.#later(15_000, () => this.#confirm(restore.id));
  }

  /** The revision after the last entry that Raft knows to be applied on this member. */
  #revisionOf({ member }: SimulatedHost): number {
    const { steps } = this.#context.truth;
    const applied = member?.raft.briefStatus().applied ?? 0;
    return steps.findLast((step) => step !== undefined && step.index <= applied)?.outcome.revision ?? 0;
  }

  // Faults.

  #crash(host: SimulatedHost, downMsMax: number): void {
    const { rng, crash, start } = this.#context;
    if (host.state !== "up") return;
    crash(host, rng.below(2) === 0);
    this.#later(downMsMax, () => start(host));
  }

  /** Called just before the coordinator proposes the entry, so that it often times out without learning the outcome. */
  #delayMessages(coordinator: SimulatedHost): void {
    const { links, clock, rng } = this.#context;
    if (this.#stopped) return;
    this.#count("coordinators cut off");
    const untilMs = clock.monotonicMs() + 4_000 + rng.below(8_000);
    const isBothWays = rng.below(2) === 0;
    for (const { id } of this.#running().filter((host) => host !== coordinator)) {
      links.clog(id!, coordinator.id!, untilMs);
      if (isBothWays) links.clog(coordinator.id!, id!, untilMs);
    }
  }

  /** The coordinator's copy stays intact, so there is always one to fetch unless members are removed. */
  #damageStagedFile(): void {
    const { truth, changesMembers } = this.#context;
    const host = this.#oneOf(this.#running());
    const restore = [...truth.restores.all.values()].at(-1);
    if (changesMembers || restore === undefined || host === this.#attempts.get(restore.source)!.host) return;
    if (host?.member?.storage.restore.files.isDurable(restore.id) !== true) return;
    this.#count("staged files damaged");
    host.disk.damage(`${stagedFolder}/${restore.id}.db`, (content) => content.fill(0xff, 5_000, 5_100));
    this.#damaged.set(`${host.name} ${restore.id}`, checksumOfStaged(host, `${restore.id}.db`));
  }

  /** Checks each removal of a file, and lets the member crash between any two disk calls of a restore. */
  observe(host: SimulatedHost): void {
    const { clock, rng } = this.#context;
    host.beforeDiskCall = (call, path) => {
      if (readingCalls.has(call)) return;
      if (host.isDying || host.state === "down") throw new PowerCutError("the process has ended");
      if (call.startsWith("remove") && dirname(path) === stagedFolder)
        this.#checkRemoval(host, basename(path));
      if (this.#stopped || this.#crashEvery === 0 || host.member === undefined) return;
      const isApplying = host.member.storage.restore.restorer.attempt !== undefined;
      if (!path.startsWith(stagedFolder) && !(isApplying && path.startsWith("/data/state-"))) return;
      // Staging makes many more calls than applying, and they are all alike.
      if (rng.below(isApplying ? this.#crashEvery : 8 * this.#crashEvery) > 0) return;
      this.#count(`crashes before ${call}`);
      this.#context.trace(host, `dies before ${call} of ${path}`);
      host.isDying = true;
      clock.after(0, () => this.#crash(host, 1_500));
      throw new PowerCutError("the process has ended");
    };
  }

  #checkRemoval(host: SimulatedHost, file: string): void {
    const [id = "", ending] = file.split(".");
    const restore = this.#context.truth.restores.all.get(id);
    if (restore === undefined || ending === "part" || file.endsWith(".converting")) return;
    // A power failure can bring a removed file back, so the content decides whether this is the damaged copy.
    const damaged = ending === "db" ? this.#damaged.get(`${host.name} ${id}`) : undefined;
    if (damaged !== undefined && damaged === checksumOfStaged(host, file)) return;
    this.#count(ending === "db" ? "staged files removed" : "previous states removed");
    try {
      const { done, confirmed, deleted } = restore;
      if (ending === "before")
        return claim(confirmed, () => `${host.name} removes the state before the unconfirmed restore ${id}`);
      if (done === undefined)
        return claim(deleted, () => `${host.name} removes the staged file of the pending restore ${id}`);
      const needing = this.#running().find(({ member }) => {
        return member!.log.firstIndex <= done.index && done.index <= member!.raft.briefStatus().lastIndex;
      });
      claim(
        needing === undefined,
        () => `${host.name} removes ${file}, whose entry ${needing!.name} has in its log`,
      );
    } catch (error) {
      // The clean-up would ignore an exception.
      this.#context.fail(error);
    }
  }

  // The end of a run.

  /** True when every coordinator that still runs has reported its outcome. */
  get areReported(): boolean {
    const belonging = this.#context.belonging();
    return this.#attempts
      .values()
      .every((attempt) => attempt.state !== "open" || !isAlive(attempt) || !belonging.includes(attempt.host));
  }

  /** Does what an operator and the clients must do before restores can be cleaned up: confirm them, and keep writing. */
  allowCleanup(): void {
    const { truth, clock } = this.#context;
    const restores = [...truth.restores.all.values()].filter(({ done }) => done !== undefined);
    const unconfirmed = restores.filter(({ confirmed }) => !confirmed);
    const lastIndex = Math.max(truth.resetIndex, ...restores.map(({ done }) => done!.index));
    const isLogged = this.#running().some(({ member }) => member!.log.firstIndex <= lastIndex);
    for (const { id } of unconfirmed) this.#confirm(id);
    const host = this.#oneOf(this.#running());
    for (const filler of isLogged ? fillers : [])
      this.#ask(host, (member) => member.write({ case: "put", value: filler }, "put", { caller: nobody }));
    if (isLogged || unconfirmed.length > 0) clock.after(200, () => this.allowCleanup());
  }

  /** True when no member has a file or a record of a restore any more. */
  get areCleanedUp(): boolean {
    return this.#running().every(
      ({ disk, member }) =>
        disk.list(stagedFolder).length + storedRestores(member!.state.namedRecords).length === 0,
    );
  }
}

function isAlive({ host, life }: Attempt): boolean {
  return host.life === life && host.state === "up" && !host.isDying;
}

/** The state database that `coordinator` makes from a snapshot. */
function stagedFileOf({ bytes, keys, bump }: Snapshot, coordinator: Member) {
  using database = convertedCopy(bytes, keys, coordinator.storage.encryption.keys);
  if (bump > 0)
    rebaseState(database, { founders: [], index: 1, term: 1, bumpRevision: bump, markCompacted: false });
  return { bytes: database.serialize(), dataKeys: neededKeysOf(database) };
}

/** P2: right after a restore, a member has the keys and leases of the snapshot, and no earlier revision. */
function checkState(name: string, state: StateMachine, { source, result, done }: ModelRestore): void {
  const expected = result!.keys.map((version) => modelRecord(version));
  const leases = [...state.leases.each()].map(({ id }) => id);
  const differs = (what: string) => () => `P2: after the restore of ${source}, ${name} has ${what}`;
  claim(sameRecords(state.keys.range(everything).records, expected), differs("other keys"));
  claim(Bun.deepEquals(new Set(leases), new Set(result!.leases.keys())), differs("other leases"));
  claim(state.revision === done!.revision, differs(`revision ${state.revision}`));
  claim(state.compactedRevision === done!.revision, differs("revisions that are not compacted"));
}

function checksumOfStaged({ disk }: SimulatedHost, file: string): number | undefined {
  if (!disk.list(stagedFolder).includes(file)) return undefined;
  return Bun.hash.crc32(disk.content(`${stagedFolder}/${file}`));
}
