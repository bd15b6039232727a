/** Adds, replaces and removes members by name, and never touches the flags of a machine again. */
import type { Rng } from "../../../src/base/rng";
import type { NamedChange } from "../../../src/member/managed/protocol";
import type { Machine } from "./machine";
import type { ManagedSimulation } from "./simulation";

/** A request may take effect this long after it was sent. */
const requestDelayMsMax = 20_000;

export class NamedOperator {
  /** When the removal of each machine was last requested. */
  readonly #removals = new Map<Machine, number>();

  #answerDueMs = 0;

  constructor(
    private readonly simulation: ManagedSimulation,
    private readonly rng: Rng,
  ) {
    const founders = simulation.machines.slice(0, simulation.options.size);
    for (const machine of founders) machine.firstFlags = { peers: founders, size: founders.length };
    simulation.chosen = founders;
    this.#follow();
  }

  /** A request may time out and still take effect, so the record says which machines are wanted. */
  #follow(): void {
    const { simulation } = this;
    simulation.clock.after(100, () => this.#follow());
    const { record, members } = simulation.judge;
    if (record === undefined) return;
    const { joins, expected = [], excluded = [] } = record;
    const isWanted = ({ name, url }: Machine) =>
      !excluded.includes(name) &&
      !expected.some(({ replaces }) => replaces === name) &&
      ([...joins, ...expected].some((one) => one.name === name) ||
        [...members.values()].some((member) => member.url === url));
    simulation.chosen = simulation.machines.filter(isWanted);
    for (const machine of simulation.chosen) machine.firstFlags ??= this.#flagsFor(machine);
  }

  /** The flags that the console prints for a new member. The successor of a single member must not list only itself. */
  #flagsFor(added: Machine): NonNullable<Machine["firstFlags"]> {
    const { chosen, machines, judge } = this.simulation;
    if (chosen!.length > 1) return { peers: chosen!, size: chosen!.length };
    return { peers: machines.filter((one) => one !== added && judge.idAt(one) !== undefined), size: 2 };
  }

  /** Whether the machine is no longer wanted, or a request to remove it may still arrive. */
  isLeaving(machine: Machine): boolean {
    const { chosen, clock } = this.simulation;
    const requestedAtMs = this.#removals.get(machine) ?? -Infinity;
    return !chosen!.includes(machine) || clock.monotonicMs() - requestedAtMs < requestDelayMsMax;
  }

  /** Whether a request has not been answered yet. */
  get isWaiting(): boolean {
    return this.simulation.clock.monotonicMs() < this.#answerDueMs;
  }

  get isChanging(): boolean {
    const { record } = this.simulation.judge;
    return record === undefined || record.isShrinking || (record.expected ?? []).length > 0;
  }

  /** Requests a change that does not remove `kept`. Returns its kind, or false if there is none to make. */
  change(kept?: Machine): string | false {
    const { simulation, rng } = this;
    const { machines, judge, clock } = simulation;
    const chosen = simulation.chosen!;
    const leader = simulation.leader();
    if (leader === undefined || this.isChanging || this.isWaiting) return false;
    // Founders go first and new machines come first, so that `--peers` soon lists no other member.
    const old = this.#prefer(
      chosen.filter((one) => one !== kept),
      ({ number }) => number > 0 && number < simulation.options.size,
    );
    const spare = this.#prefer(
      machines.filter((one) => !chosen.includes(one) && judge.idAt(one) === undefined),
      ({ firstFlags }) => firstFlags === undefined,
    );
    const draw = rng.below(6);
    const isRemoval =
      spare === undefined || kept !== undefined || (chosen.length >= 3 && draw < chosen.length - 2);
    const isAddition = !isRemoval && (chosen.length < 3 ? draw < 5 : draw === 5);
    const change: NamedChange = {
      ...(!isRemoval && { add: spare.name }),
      ...(!isAddition && old && { remove: old.name }),
    };
    if (!isAddition && old === undefined) return false;
    if (!isAddition) this.#removals.set(old!, clock.monotonicMs());
    simulation.trace(undefined, `the operator requests ${JSON.stringify(change)}`);
    this.#answerDueMs = clock.monotonicMs() + requestDelayMsMax;
    simulation.ask(leader, async ({ managed }) => {
      const objection = await managed.change(change);
      this.#answerDueMs = 0;
      if (objection !== undefined) simulation.count(`refused: ${objection.reason}`);
    });
    return isRemoval ? "remove" : isAddition ? "add" : "replace";
  }

  #prefer(machines: readonly Machine[], isPreferred: (machine: Machine) => boolean): Machine | undefined {
    const preferred = machines.filter(isPreferred);
    const from = preferred.length > 0 && this.rng.below(4) > 0 ? preferred : machines;
    return from[this.rng.below(Math.max(1, from.length))];
  }
}
