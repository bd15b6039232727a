/** Runs one seed: starts the cluster, runs the operator's actions under faults, and checks what happened. */
import { join } from "node:path";
import { messageOf } from "../../../src/base/errors";
import { scratchDir } from "../../tools/server";
import { actionNames, actions } from "./actions/all";
import { Builds, ensureBuilds } from "./builds";
import { Journal } from "./journal";
import { planOf } from "./plan";
import { World } from "./world";

export interface SeedOptions {
  /** No further action starts after this time. */
  readonly seconds: number;
  /** Runs exactly these actions, instead of those that follow from the seed. */
  readonly actions?: readonly string[] | undefined;
  /** Keeps the weather away from the dependencies. Each of their faults costs the time of a retry. */
  readonly isOutsideCalm?: true;
}

export interface SeedResult {
  readonly actions: readonly string[];
  readonly problems: readonly string[];
  readonly counts: Readonly<Record<string, number>>;
  /** Has `journal.log`, and the members' data and logs. */
  readonly directory: string;
}

/** The time for the last action, aging and the final checks, after which a seed counts as hanging. */
const graceSeconds = 200;
/** The additional time for each opening action after the first. */
const openingSeconds = 100;

export async function runSeed(seed: number, options: SeedOptions): Promise<SeedResult> {
  // Compiling comes first, so that it does not count against the time limit.
  const builds = new Builds(ensureBuilds(), seed);
  const directory = scratchDir(`everything-${seed}`);
  const { opening, further } =
    options.actions === undefined ? planOf(seed, actionNames) : { opening: options.actions, further: [] };
  const extraSeconds = options.actions === undefined ? openingSeconds * (opening.length - 1) : 0;
  const journal = new Journal(
    join(directory, "journal.log"),
    1000 * (options.seconds + graceSeconds + extraSeconds),
  );
  const world = new World(directory, journal, seed, builds);
  world.weather.reachesOutside = !options.isOutsideCalm;
  const plan = [...opening, ...further];
  const started: string[] = [];
  async function run(name: string): Promise<void> {
    const action = actions[name]!;
    if (action.isCalm) {
      await world.weather.calm();
      await world.settle();
    } else world.weather.start();
    journal.note(`action: ${name}`);
    started.push(name);
    world.alarms.excuse(action.mayFail ?? []);
    await action.run(world);
    await world.settle();
    await world.standby?.checkAfter(action);
    journal.count(`action: ${name}`);
    for (const next of action.followedBy?.(world) ?? []) {
      journal.extend(1000 * openingSeconds);
      await run(next);
    }
  }
  try {
    await world.start(actions[plan[0]!]!.masterKey);
    for (const [at, name] of plan.entries()) {
      const isLate = at >= opening.length && journal.elapsedMs > 1000 * options.seconds;
      if (started.length > 0 && (isLate || journal.problems.length > 0)) break;
      await run(name);
    }
    // Aging comes last, so that the daily checks examine what the other actions have left.
    if (options.actions === undefined && started.at(-1) !== "age" && journal.problems.length === 0)
      await run("age");
    await world.weather.calm();
    journal.note("final checks");
    await world.settle();
    await world.finish();
  } catch (error) {
    journal.abort(messageOf(error));
  }
  await world.close();
  return { actions: started, problems: journal.problems, counts: journal.counts, directory };
}
