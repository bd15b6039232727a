/** Runs the same random steps on the model and on a Keelson cluster, and compares the two after each step. */
import { expect } from "bun:test";
import { isSame, Model, type Objects, type Step } from "./model";
import { Judge } from "./properties";
import { type Limits, Operator } from "./random-steps";
import type { Status } from "./setups";

export interface View {
  readonly objects: Objects;
  readonly certified: ReadonlySet<string>;
  /** Undefined for a member that is stopped or has no file. */
  readonly statuses: readonly (Status | undefined)[];
}

export interface Subject {
  /** Starts three members without a file. With `source`, they form a standby of a cluster that has these objects. */
  found(source?: Objects): Promise<void>;
  /** `now` is the state before the step. A start resolves once the member serves clients. */
  take(step: Step, now: Objects): Promise<void>;
  view(): Promise<View>;
  /** Runs the members until `holds` returns true. Returns without an error after a generous timeout. */
  waitUntil(holds: () => Promise<boolean>): Promise<void>;
}

export interface History extends Limits {
  readonly seed: number;
  readonly steps: number;
  readonly startsAsStandby: boolean;
}

function viewOf({ objects, certified, members, agreed, differing }: Model): View {
  const statuses = members.map(({ file, isRunning }) => {
    if (!isRunning || file === undefined) return undefined;
    return isSame(file, agreed) ? differing : "waits";
  });
  return { objects, certified: new Set(certified), statuses };
}

export async function compare(subject: Subject, history: History): Promise<void> {
  const model = new Model(3);
  const judge = new Judge(3, { ...viewOf(model), differing: [] });
  const operator = new Operator(history.seed, model, { ...history, keepsQuorum: true });
  const steps: Step[] = [];
  if (!history.startsAsStandby) await subject.found();
  for (const step of operator.steps(history.steps, history.startsAsStandby)) {
    steps.push(step);
    const story = `seed ${history.seed}, after:\n${steps.map((one) => JSON.stringify(one)).join("\n")}\n`;
    const { objects } = model;
    model.take(step);
    const isFounding = step.kind === "follow" && steps.length === 1;
    await (isFounding ? subject.found(step.source) : subject.take(step, objects)).catch((cause: unknown) => {
      throw new Error(story, { cause });
    });
    if (model.hasRecordedSalt) {
      // Members record a password hash in the background, which the test cannot observe. Restart a member, because a
      // starting member records the hash before it reports a status.
      const member = model.members.findIndex(
        ({ file, isRunning }) => isRunning && isSame(file, model.agreed),
      );
      await subject.take({ kind: "start", member, file: model.agreed }, model.objects);
    }
    const expected = viewOf(model);
    let view!: View;
    await subject.waitUntil(async () => isSame((view = await subject.view()), expected));
    expect(view, story).toEqual(expected);
    judge.see(step, {
      ...view,
      differing: view.statuses.find((one) => typeof one === "object") ?? model.differing,
    });
    expect(judge.violations, story).toEqual(new Map());
  }
}
