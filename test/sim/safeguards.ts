/**
 * Protects prefixes, names moments and puts keys with a way back, among the keys of the other clients. The model
 * (`../model/safeguards-model.ts`) knows what each entry must do. What members keep beside their keys is checked here.
 */
import { create } from "@bufbuild/protobuf";
import { nobody } from "../../src/api/caller";
import { fromBinaryString } from "../../src/base/bytes";
import { StoreError } from "../../src/base/errors";
import { recordsLevel } from "../../src/base/feature-level";
import type { Member } from "../../src/member/member";
import { CommandSchema } from "../../src/proto/gen/keelson/command_pb";
import type { Rng } from "../../src/base/rng";
import { type Operation, recordsOfMoment } from "../../src/state/test-support";
import { modelRecord } from "../model/kv-model";
import type { VirtualClock } from "./clock";
import { sameRecords } from "./compare";
import type { SimulatedHost } from "./host";
import type { Truth } from "./truth";
import { claim } from "./violation";

const meanPauseMs = 150;

interface SafeguardsContext {
  readonly truth: Truth;
  readonly clock: VirtualClock;
  readonly rng: Rng;
  readonly serving: () => readonly SimulatedHost[];
  readonly fail: (error: unknown) => void;
}

export class Safeguards {
  readonly #context: SafeguardsContext;
  /** The client address of each acknowledged put, by revision. */
  readonly #writers = new Map<number, string>();
  #stopped = false;
  readonly counts = { requests: 0, "compacted moments read": 0, "writers read": 0, "rolled back": 0 };

  constructor(context: SafeguardsContext) {
    this.#context = context;
  }

  start(): void {
    const { clock, rng, serving, fail } = this.#context;
    clock.after(rng.below(2 * meanPauseMs), () => {
      if (this.#stopped) return;
      const host = this.#oneOf(serving());
      host?.enter(host.life, () => {
        const { member } = host;
        if (member !== undefined && member.state.featureLevel >= recordsLevel)
          this.#visit(member).catch(fail);
      });
      this.start();
    });
  }

  stop(): void {
    this.#stopped = true;
    this.counts["rolled back"] = this.#context.truth.safeguards.rolledBack;
  }

  #oneOf<Item>(items: readonly Item[]): Item | undefined {
    return items[this.#context.rng.below(Math.max(1, items.length))];
  }

  async #visit(member: Member): Promise<void> {
    const address = `192.0.2.${++this.counts.requests % 5}`;
    try {
      this.#check(member);
      const { operation } = create(CommandSchema, { operation: this.#operation(member) });
      const { kind, revision } = await member.write(operation, undefined, {
        caller: nobody,
        remote: `${address}:1`,
      });
      if (kind === "put") this.#writers.set(revision, address);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
  }

  #operation({ state }: Member): Operation {
    const { rng, truth } = this.#context;
    const key = this.#oneOf(truth.model.versions)?.key ?? "k";
    const name = `safeguard ${this.counts.requests}`;
    // The other clients compact too seldom for moments that last some seconds.
    if (rng.below(16) === 0)
      return { case: "compaction", value: { revision: BigInt(Math.max(1, state.revision - 20)) } };
    const draw = rng.below(8);
    if (draw === 0) {
      const [prefix] = truth.safeguards.prefixes;
      return {
        case: "record",
        value: {
          kind: "protected",
          ...(prefix === undefined ? { name: key.slice(0, 100), value: "" } : { name: prefix }),
        },
      };
    }
    if (draw === 1) {
      const revision = BigInt(Math.max(0, state.revision - rng.below(50)));
      return {
        case: "nameMoment",
        value: { name, revision, untilMs: BigInt(state.timeMs + rng.below(20_000)) },
      };
    }
    if (draw < 4) {
      const revision = BigInt(this.#oneOf(state.rollbacks.list())?.revision ?? 1);
      return { case: "endRollback", value: { revision, keep: rng.below(3) === 0 } };
    }
    return {
      case: "putWithRollback",
      value: { put: { key: fromBinaryString(key), value: Buffer.from(name) }, seconds: rng.below(2) },
    };
  }

  #check({ state, options: { name } }: Member): void {
    const moment = this.#oneOf(state.moments.list());
    if (moment !== undefined) {
      const expected = this.#context.truth.model
        .live("\0", "\0", moment.revision)
        .map((version) => modelRecord(version));
      claim(
        sameRecords(recordsOfMoment(state, moment), expected),
        () => `${name} has other keys for the moment at ${moment.revision}`,
      );
      if (moment.revision < state.compactedRevision) this.counts["compacted moments read"]++;
    }
    for (const [revision, address] of this.#writers) {
      if (revision < state.compactedRevision) this.#writers.delete(revision);
      else if (revision <= state.revision) {
        claim(
          state.keys.writerOf(revision)?.address === address,
          () => `${name} does not know who wrote ${revision}`,
        );
        this.counts["writers read"]++;
      }
    }
  }
}
