/** The faults that come and go while the operator works. */
import type { SeededRng } from "../../../src/base/rng";
import type { ClusterMember } from "../../tools/cluster";
import { pick } from "./draw";
import { overload } from "./overload";
import type { Journal } from "./journal";
import type { Members } from "./members";
import { type Dependency, dependencies, type Outside, troubleKinds } from "./outside/trouble";
import type { Secrets } from "./secrets";

interface Target {
  readonly member: ClusterMember;
  readonly others: readonly string[];
  readonly members: Members;
  readonly secrets: Secrets;
  readonly journal: Journal;
  readonly rng: SeededRng;
  /** Waits for as long as the fault lasts. */
  last(durationMs: number): Promise<void>;
}

/** Each returns false if it does not apply. The network is healed after each. */
const faults: Record<string, (target: Target) => Promise<false | void>> = {
  async "slow links"({ member, others, members, rng, last }) {
    const names = [member.name, ...others];
    for (const from of names)
      for (const to of names) members.network.slow(from, to, 20 + rng.below(100), 200_000);
    await last(4_000);
  },
  async "slow member"({ member, others, members, rng, last }) {
    for (const from of others) members.network.slow(from, member.name, rng.below(400), 40_000);
    await last(4_000);
  },
  async partition({ member, others, members, last }) {
    members.network.part([member.name], others);
    await last(2_000);
  },
  async "one-way partition"({ member, others, members, last }) {
    for (const to of others) members.network.block(member.name, to);
    await last(2_000);
  },
  async "connection resets"({ member, others, members }) {
    for (const other of [...others, "clients"]) members.network.reset(member.name, other);
  },
  async pause({ member: { server }, last }) {
    server?.signal("SIGSTOP");
    await last(1_500);
    server?.signal("SIGCONT");
  },
  crash: ({ member, members }) => members.crash(member),
  overload: ({ member, secrets, last }) => overload(member, secrets, last(2_000)),
  async "KMS outage"({ secrets, last }) {
    const kms = secrets.masterKey?.kms;
    if (kms === undefined) return false;
    kms.isSealed = true;
    await last(2_000);
    return void (kms.isSealed = false);
  },
};

export const faultNames = Object.keys(faults);

/** The faults of one action are limited, so that it can finish however slow the machine is. */
const faultsPerAction = 3;

export class Weather {
  /** While this is false, the dependencies have faults only in their own actions. */
  reachesOutside = true;
  #isCalm = true;
  #outsideFaultsLeft = 0;
  #currentOutside: Promise<void> | undefined;
  #faultsLeft = 0;
  #current: Promise<void> | undefined;

  constructor(
    private readonly journal: Journal,
    private readonly members: Members,
    private readonly secrets: Secrets,
    private readonly outside: Outside,
    private readonly rng: SeededRng,
    private readonly outsideRng: SeededRng,
  ) {
    journal.repeat(
      100,
      () =>
        (this.#currentOutside =
          this.#isCalm || this.#outsideFaultsLeft-- <= 0 ? undefined : this.#strikeOutside()),
    );
    journal.repeat(
      100,
      () => (this.#current = this.#isCalm || this.#faultsLeft-- <= 0 ? undefined : this.#strike()),
    );
  }

  start(): void {
    this.#isCalm = false;
    this.#faultsLeft = faultsPerAction;
    this.#outsideFaultsLeft = this.reachesOutside ? faultsPerAction : 0;
  }

  /** Ends the current faults, and starts no other until {@link start}. */
  async calm(): Promise<void> {
    this.#isCalm = true;
    await Promise.all([this.#current, this.#currentOutside]);
  }

  /** These faults overlap with those of the members. */
  async #strikeOutside(): Promise<void> {
    const { journal, secrets, outside, outsideRng: rng } = this;
    const flags = secrets.flags().join(" ");
    const isUnused: Partial<Record<Dependency, boolean>> = {
      KMS: !flags.includes("kms-endpoint="),
      "key command": !flags.includes("key-command="),
    };
    const dependency = pick(
      rng,
      dependencies.filter((name) => !isUnused[name]),
    );
    await outside[dependency].during(pick(rng, troubleKinds), {}, () =>
      journal.linger(3_000, () => this.#isCalm),
    );
    await journal.linger(1_000, () => this.#isCalm);
  }

  async #strike(): Promise<void> {
    const { journal, members, secrets, rng } = this;
    const name = pick(rng, faultNames);
    const member = pick(rng, members.serving);
    const others = members.all.filter((other) => other !== member).map((other) => other.name);
    const last = (durationMs: number) => journal.linger(durationMs, () => this.#isCalm);
    journal.note(`fault: ${name}, ${member.name}`);
    if ((await faults[name]!({ member, others, members, secrets, journal, rng, last })) !== false)
      journal.count(`fault: ${name}`);
    members.network.heal({ reset: rng.below(2) === 0 });
    await last(1_500);
  }
}
