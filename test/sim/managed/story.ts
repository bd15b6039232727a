/** Runs a scripted case of managed mode in the simulator, starting from a complete cluster. */
import { expect } from "bun:test";
import type { Member } from "../../../src/member/member";
import { plantedDifference } from "../host";
import { logDirectory, type Machine } from "./machine";
import { drawManagedOptions, type ManagedRunOptions } from "./options";
import { ManagedSimulation } from "./simulation";

export const never = 1e9;

export function flipLogBit({ host: { disk } }: Machine): void {
  disk.flipBit(`${logDirectory}/${disk.list(logDirectory)[0]}`, 70, 1);
}

export class Story {
  constructor(readonly simulation: ManagedSimulation) {}

  until(condition: () => boolean, withinMs = 30_000): void {
    expect(this.simulation.pass(withinMs, condition)).toBe(true);
  }

  settles(withinMs?: number): void {
    this.until(() => this.simulation.isSettled(), withinMs);
  }

  waits(machine: Machine, reason: string): void {
    this.until(() => machine.node?.waiting?.reason === reason);
  }

  get leader(): Machine {
    this.until(() => this.simulation.leader() !== undefined);
    return this.simulation.leader()!;
  }

  get followers(): Machine[] {
    const { leader } = this;
    return this.simulation.machines.filter((machine) => machine !== leader && machine.member !== undefined);
  }

  /** The steps after the one that created the record. */
  get steps(): string[] {
    const { steps } = this.simulation.judge.record!;
    return steps.slice(1).map(({ kind, member }) => (member === undefined ? kind : `${kind} ${member}`));
  }

  call<Result>(machine: Machine, call: (member: Member) => Promise<Result>): Result | Error {
    const outcomes: (Result | Error)[] = [];
    this.simulation.ask(machine, async (member) =>
      outcomes.push(await call(member).catch((error: Error) => error)),
    );
    this.until(() => outcomes.length > 0);
    return outcomes[0]!;
  }

  /** Stops the machine for `downMs`, and harms its volume meanwhile. */
  harm(machine: Machine, change: () => void, downMs = 0): void {
    this.simulation.restart(machine, false, downMs);
    this.simulation.judge.faulty.set(machine, machine.host.id);
    change();
  }

  wipe(machine: Machine, downMs = 0): void {
    this.harm(machine, () => machine.replaceVolume(), downMs);
  }

  damageLog(machine: Machine): void {
    this.harm(machine, () => flipLogBit(machine));
  }

  fence(machine: Machine): void {
    const member = machine.member!;
    member.fence.raise(plantedDifference);
    member.fence.check();
    this.until(() => member.stopping);
    this.simulation.judge.faulty.set(machine, member.id);
  }

  start(machine: Machine): void {
    this.simulation.restart(machine, false, 0);
  }

  force(machine: Machine): void {
    machine.isForced = true;
    this.start(machine);
  }

  /** What `keelson managed status` shows at this machine. */
  status(machine: Machine): string {
    const waiting = this.call(machine, ({ managed }) => managed.waitingInCluster());
    return waiting instanceof Error ? "" : waiting.map(({ message }) => message).join("\n");
  }

  /** Waits until the first machine leads a cluster of exactly these voters. Needs no judge. */
  regroups(machines: readonly Machine[]): void {
    this.until(() => {
      const { member } = machines[0]!;
      const voters = member?.view.isLeader === true ? member.state.cluster.configuration().voters : [];
      return (
        voters.length === machines.length && machines.every((one) => voters.includes(one.member?.id ?? 0n))
      );
    }, 90_000);
  }
}

export function play(
  options: Partial<ManagedRunOptions>,
  script: (story: Story, simulation: ManagedSimulation, machines: Machine[]) => void,
  prepare?: (machines: Machine[]) => void,
): void {
  const drawn = drawManagedOptions(1, 0);
  const simulation = new ManagedSimulation({
    ...drawn,
    size: 3,
    usesDns: false,
    restores: false,
    converts: false,
    changesByName: false,
    upgrades: false,
    link: { ...drawn.link, lossPermille: 0, repeatPermille: 0, overtakePermille: 0, delayMeanMs: 1 },
    requestLossPermille: 0,
    requestReplayPermille: 0,
    syncMeanMs: 1,
    putsPerSecond: 2,
    ...options,
  });
  prepare?.(simulation.machines);
  simulation.play(() => {
    const story = new Story(simulation);
    story.settles();
    script(story, simulation, simulation.machines);
  });
}
