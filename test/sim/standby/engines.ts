/** Runs the real supervisor and engine in each member's process, as `server/standby/` does with a Worker. */
import { noAudit } from "../../../src/api/audit";
import type { Condition } from "../../../src/base/domain/condition";
import { isRefusal, refuse } from "../../../src/base/errors";
import type { Clock } from "../../../src/base/ports";
import type { Member } from "../../../src/member/member";
import type { BatchLimits } from "../../../src/migration/importer";
import { sleep } from "../../../src/migration/ports";
import { type EngineOptions, StandbyEngine } from "../../../src/migration/standby/engine";
import { standbyCondition, standbyStatusOf } from "../../../src/service/standby/status";
import { StandbySupervisor } from "../../../src/service/standby/supervisor";
import { StandbyTakeover } from "../../../src/service/standby/takeover";
import type { SimulatedHost } from "../host";
import { connectionLost, SimulatedClient } from "../migration/client";
import { EngineConnection } from "./connection";
import type { StandbyContext } from "./context";
import type { CopyJudge } from "./copy-judge";
import type { EventfulSource } from "./source";
import type { TimeJudge } from "./time-judge";

export class Engines {
  readonly #supervisors = new WeakMap<Member, StandbySupervisor>();

  constructor(
    private readonly context: StandbyContext,
    private readonly source: EventfulSource,
    private readonly limits: BatchLimits,
    private readonly judges: { readonly copy: CopyJudge; readonly time: TimeJudge },
  ) {}

  attach(host: SimulatedHost, member: Member): void {
    const { trace, fail, count } = this.context;
    const clock = host.clock!;
    const say = (text: string, fields = {}) => trace(`${host.name}: ${text} ${Object.values(fields).join()}`);
    const supervisor = new StandbySupervisor({
      member,
      log: { info: say, warn: say, error: say },
      storeSnapshot: () => this.#storeSnapshot(member, clock),
      runEngine: (leader, signal) => {
        count("engines");
        const options = this.#optionsOf(clock, this.judges.time.observe(leader));
        return new StandbyEngine(leader, options, signal).run();
      },
    });
    this.#supervisors.set(member, supervisor);
    Promise.all([supervisor.begin(), supervisor.run()]).catch((error: unknown) => {
      if (!isRefusal(error, "stopped")) fail(error);
    });
  }

  takeoverOf({ member, clock }: SimulatedHost): StandbyTakeover {
    return new StandbyTakeover(member!, noAudit, () => this.#storeSnapshot(member!, clock!));
  }

  conditionOf(leader: Member): Condition | undefined {
    return standbyCondition({
      record: leader.state.standby.record,
      status: standbyStatusOf(leader),
      hasSource: true,
      activity: this.#supervisors.get(leader)!.activity,
      hasLeader: true,
      nowMs: leader.logTimeMs(),
    });
  }

  async #storeSnapshot({ state }: Member, clock: Clock): Promise<string> {
    const { rng, hasFaults } = this.context;
    const { revision, standby } = state;
    if (standby.lacksCopy) throw refuse("standbyCopying");
    await sleep(clock, rng.below(300));
    if (hasFaults() && rng.below(10) === 0) {
      this.judges.copy.lackedSpace(revision);
      throw refuse("noSpace");
    }
    return this.judges.copy.stored(revision);
  }

  /** The host's clock stops the engine when its process is paused or killed. */
  #optionsOf(clock: Clock, downloading: () => void): EngineOptions {
    const { source, limits } = this;
    const { rng, fail } = this.context;
    const process = { clock, rng, fail, isKilled: false, hasFaults: () => source.has("unreliable network") };
    const login = source.original.store.auth.enabled ? { name: "root", password: "" } : undefined;
    return {
      endpoints: ["source-1", "source-2"],
      connection: () => ({ login }),
      limits,
      ports: { clock, connect: (given) => new SimulatedClient(given, process, new EngineConnection(source)) },
      downloads: {
        requireSpace() {},
        newSpoolFile() {
          const records: Uint8Array[] = [];
          return {
            append: (one) => void records.push(one),
            next: () => records.shift(),
            [Symbol.dispose]() {},
          };
        },
        async take(client, _progress, { signal }) {
          const { resets } = source;
          await client.revision();
          downloading();
          const snapshot = source.current.snapshot();
          await sleep(clock, rng.below(500), signal);
          if (source.resets !== resets) throw connectionLost();
          return snapshot;
        },
      },
    };
  }
}
