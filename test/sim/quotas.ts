/**
 * Sets and removes quotas on the prefixes of the other clients' keys, close to their usage. The model
 * (`../model/quotas-model.ts`) knows which writes must be refused. This checks the usage on each member after each entry.
 */
import { create, fromBinary } from "@bufbuild/protobuf";
import { noAudit } from "../../src/api/audit";
import { nobody } from "../../src/api/caller";
import { ownCall } from "../../src/api/plain-call";
import { fromBinaryString } from "../../src/base/bytes";
import { StoreError } from "../../src/base/errors";
import { quotasLevel } from "../../src/base/feature-level";
import type { LogIndex } from "../../src/base/ids";
import type { Rng } from "../../src/base/rng";
import type { Member } from "../../src/member/member";
import { KeyValueSchema } from "../../src/proto/gen/etcd/kv_pb";
import { TxnRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import type { QuotaInput } from "../../src/service/quotas/quota-input";
import { QuotaService } from "../../src/service/quotas/quotas";
import type { StateMachine } from "../../src/state/state-machine";
import { rangeOf } from "../../src/state/test-support";
import { checkTxn } from "../../src/state/txn/validate";
import { usageLine, usageOf } from "../model/quotas-model";
import type { VirtualClock } from "./clock";
import type { ObservedResult } from "./compare";
import type { SimulatedHost } from "./host";
import { latin1 } from "./replies";
import type { Truth } from "./truth";
import { claim } from "./violation";

const meanPauseMs = 100;
const quotasMax = 5;

interface QuotasContext {
  readonly truth: Truth;
  readonly clock: VirtualClock;
  readonly rng: Rng;
  readonly serving: () => readonly SimulatedHost[];
  readonly fail: (error: unknown) => void;
}

export class SimulatedQuotas {
  readonly #context: QuotasContext;
  readonly #services = new WeakMap<Member, QuotaService>();
  /** The model's usage after each entry, and the quota that refused the entry on the first member. */
  readonly #expected = new Map<LogIndex, string>();
  #isHealing = false;
  readonly counts = { changes: 0, "refused writes": 0, "usages compared": 0, recounts: 0 };

  constructor(context: QuotasContext) {
    this.#context = context;
  }

  start(): void {
    const { clock, rng, serving, fail } = this.#context;
    clock.after(rng.below(2 * meanPauseMs), () => {
      const host = this.#oneOf(serving());
      host?.enter(host.life, () => {
        const { member } = host;
        if (member !== undefined && member.state.featureLevel >= quotasLevel) this.#visit(member).catch(fail);
      });
      this.start();
    });
  }

  /** From now on quotas are only switched to warn-only mode, so that the last writes succeed and are still counted. */
  heal(): void {
    this.#isHealing = true;
  }

  /** Called after `Truth.applied`. The model is at `index` when the first member gets here. */
  applied(by: string, state: StateMachine, index: LogIndex, result: ObservedResult): void {
    const breach = result.kind === "refused" ? result.breach : undefined;
    const describe = (lines: readonly string[]) => [...lines, JSON.stringify(breach)].join("; ");
    if (!this.#expected.has(index)) {
      this.#expected.set(index, describe(this.#context.truth.quotas.usageLines()));
      if (breach !== undefined) this.counts["refused writes"]++;
    }
    const [found, expected] = [describe(usageLinesOf(state)), this.#expected.get(index)];
    claim(
      found === expected,
      () => `quotas: after entry ${index} ${by} has ${found}, instead of ${expected}`,
    );
    this.counts["usages compared"]++;
  }

  /** Counts the member's own stored keys. It must have applied every entry. */
  recount({ state, options }: Member): void {
    const keys = state.keys.range(rangeOf("\0", "\0")).records.map((record) => {
      const { key, value, lease } = fromBinary(KeyValueSchema, record);
      return { key: latin1(key), value: latin1(value), lease };
    });
    const [found, counted] = [usageLinesOf(state), this.#context.truth.quotas.usageLines(keys)];
    claim(
      Bun.deepEquals(found, counted),
      () => `quotas: ${options.name} has ${found}, a recount gives ${counted}`,
    );
    this.counts.recounts++;
  }

  #oneOf<Item>(items: readonly Item[]): Item | undefined {
    return items[this.#context.rng.below(Math.max(1, items.length))];
  }

  async #visit(member: Member): Promise<void> {
    const { rng, truth } = this.#context;
    const { prefixes } = truth.quotas;
    const service = this.#services.get(member) ?? new QuotaService(member, noAudit);
    this.#services.set(member, service);
    const target = (name: string) => ({ kind: "prefix", name }) as const;
    try {
      if (this.#isHealing) {
        const enforced = this.#oneOf([...prefixes].filter(([, { warnOnly }]) => warnOnly !== true));
        if (enforced !== undefined) await service.set(target(enforced[0]), { warnOnly: true }, ownCall);
      } else if (rng.below(3) > 0) await this.#write(member);
      else if (prefixes.size >= quotasMax || (prefixes.size > 0 && rng.below(4) === 0)) {
        await service.remove(target(this.#oneOf([...prefixes.keys()])!), ownCall);
        this.counts.changes++;
      } else {
        const key = this.#key();
        const prefix = key.slice(0, 1 + rng.below(Math.min(key.length, 100)));
        await service.set(target(prefix), this.#limits(prefix), ownCall, { replace: true });
        this.counts.changes++;
      }
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
  }

  #key(): string {
    return this.#oneOf(this.#context.truth.model.versions)?.key ?? "k00";
  }

  /** Just below, at or just above the current usage. */
  #limits(prefix: string): QuotaInput {
    const { rng, truth } = this.#context;
    const usage = usageOf(truth.model.live("\0", "\0", truth.revision), prefix);
    const limit = rng.below(2) === 0 ? "bytes" : "keys";
    return {
      [limit]: Math.max(0, usage[limit] - 1 + rng.below(limit === "bytes" ? 40 : 3)),
      ...(rng.below(3) === 0 && { leases: rng.below(3) }),
      ...(rng.below(6) === 0 && { requestsPerSecond: 5 + rng.below(100) }),
      ...(rng.below(6) === 0 && { writeBytesPerSecond: 1_000 + rng.below(20_000) }),
      warnOnly: rng.below(6) === 0,
    };
  }

  /** The other clients' transactions delete no ranges. These do, also where they put. */
  async #write(member: Member): Promise<void> {
    const { rng } = this.#context;
    const success = Array.from({ length: 2 + rng.below(3) }, () => {
      // Long keys still count after they are deleted.
      const key = fromBinaryString(this.#key().padEnd(rng.below(8) === 0 ? 1_024 + rng.below(2) : 0, "q"));
      if (rng.below(5) > 1)
        return {
          request: { case: "requestPut", value: { key, value: Buffer.alloc(rng.below(30) ** 2, "q") } },
        } as const;
      const rangeEnd = fromBinaryString(["", "\0", this.#key()][rng.below(3)]!);
      return { request: { case: "requestDeleteRange", value: { key, rangeEnd } } } as const;
    });
    const value = create(TxnRequestSchema, { success });
    checkTxn(value, success.length);
    await member.write({ case: "txn", value }, undefined, { caller: nobody, isRestore: rng.below(8) === 0 });
  }
}

function usageLinesOf({ quotas }: StateMachine): string[] {
  return Array.from(quotas.all(), ({ target, chargedBytes, keys, leases }) =>
    usageLine(target.name, chargedBytes, keys, leases?.size),
  ).sort();
}
