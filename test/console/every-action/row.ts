/** What a row of the table tells the driver about one action. */
import type { Page } from "playwright-core";
import type { Fields, Step } from "./forms";
import type { World } from "./world";

/** The context of one test, which applies one disturbance, such as a double click, to one action. */
export interface Scene {
  readonly world: World;
  readonly page: Page;
  /** A name for whatever the case creates. */
  readonly name: string;
  /** Registers a cleanup that runs after the test. */
  readonly defer: (undo: () => Promise<unknown>) => void;
}

export async function withScene(world: World, scripts: boolean, work: (scene: Scene) => Promise<void>) {
  await using stack = new AsyncDisposableStack();
  const page = await world.tab(scripts);
  const defer: Scene["defer"] = (undo) => stack.defer(async () => void (await undo()));
  try {
    await work({ world, page, name: world.newName(), defer });
  } finally {
    await world.startMembers();
    await world.park(page);
    await world.endJobs();
  }
}

export interface Plan extends Omit<Step, "action"> {
  /** The first page, below /ui. */
  readonly at: string;
  /** The forms that lead from there to the action's own. */
  readonly via?: readonly Step[];
  /** How often the store shows the action's effect. An action that changes nothing has none. */
  readonly runs?: () => Promise<number | boolean>;
  /** A selector for the result on the page. By default the notice. */
  readonly shows?: string;

  /** Input that is refused. A row without `bad`, `obstruct` or `vanish` is refused as the form of an earlier session. */
  readonly bad?: Fields;
  /** Changes the store so that the shown form is refused. */
  readonly obstruct?: () => Promise<unknown>;
  /** Removes what the form is about, so the form cannot come back. */
  readonly vanish?: () => Promise<unknown>;

  /** The effect is in the browser's cookies or in the session, and not in the store. */
  readonly ofSession?: true;
  /** The form is about a restore preview, which a restart discards. */
  readonly ofPreview?: true;
}

/** Prepares the store. The key is the action's path, optionally followed by a space and the name of a variant. */
export type Rows = Readonly<Record<string, (scene: Scene) => Plan | Promise<Plan>>>;

export const actionOf = (key: string): string => key.split(" ")[0]!;

/** The row of an action that only updates the command below a form. */
export function commandRow(row: Rows[string], text?: string): Rows[string] {
  return async (scene) => {
    const { at, fields } = await row(scene);
    return { at, fields, shows: `[data-command-of]:has-text("${text ?? scene.name}")` };
  };
}

/** Counts the items that are added to a REST list from now on. */
export async function added(world: World, path: string, kind?: string): Promise<() => Promise<number>> {
  const ids = async () =>
    (await world.list(path))
      .filter((item) => kind === undefined || item.kind === kind)
      .map((item) => item.id ?? item.name);
  const before = new Set(await ids());
  return async () => (await ids()).filter((id) => !before.has(id)).length;
}

/** Counts the writes of a key. */
export async function versionOf(world: World, key: string): Promise<number> {
  const { keys } = await world.api.ok<{ keys: { version: string }[] }>("GET", `/keys?prefix=${key}`);
  return Number(keys[0]?.version ?? 0);
}

/** Lets the job end. A restart also cancels it. */
export const isCanceled = (world: World, job: string) => async () => {
  await world.endJobs();
  return !(await world.has(`/jobs/${job}`)) || world.has(`/jobs/${job}`, '"state":"canceled"');
};

export const lacks = (world: World, path: string, text?: string) => async () =>
  !(await world.has(path, text));

/** Sets a quota that rejects all writes under the prefix. */
export const fillQuota = (world: World, prefix: string) => () =>
  world.do("PUT", `/quotas?prefix=${prefix}`, { bytes: 1 });
