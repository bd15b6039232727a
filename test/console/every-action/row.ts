/** Types and helpers for the rows of the test matrix. Each row describes one console action to the driver. */
import type { Page } from "playwright-core";
import type { Fields, Step } from "./forms";
import type { World } from "./world";

/** The context of one test, which applies one disturbance, such as a double click, to one action. */
export interface Scene {
  readonly world: World;
  readonly page: Page;
  /** A unique name for the objects that the test creates. */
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
  /** The path of the first page to open, relative to /ui. */
  readonly at: string;
  /** The forms to submit to get from the first page to the action's form. */
  readonly via?: readonly Step[];
  /** Returns how many times the action has taken effect in the store. Omitted for an action that changes nothing. */
  readonly runs?: () => Promise<number | boolean>;
  /** A selector for the result on the page. Defaults to the notice. */
  readonly shows?: string;

  /**
   * Input that the action rejects. Without `bad`, `obstruct` or `vanish`, the driver causes a rejection by submitting
   * the form from an earlier session.
   */
  readonly bad?: Fields;
  /** Changes the store so that the shown form is refused. */
  readonly obstruct?: () => Promise<unknown>;
  /** Deletes the object that the form acts on, so the form cannot be shown again. */
  readonly vanish?: () => Promise<unknown>;

  /** Set if the action changes the browser's cookies or the session instead of the store. */
  readonly ofSession?: true;
  /** Set if the form acts on a restore preview, which a restart discards. */
  readonly ofPreview?: true;
}

/**
 * Each function prepares the store and returns the plan. The key is the action's path, optionally followed by a space
 * and the name of a variant.
 */
export type Rows = Readonly<Record<string, (scene: Scene) => Plan | Promise<Plan>>>;

export const actionOf = (key: string): string => key.split(" ")[0]!;

/** The row of an action that only updates the command below a form. */
export function commandRow(row: Rows[string], text?: string): Rows[string] {
  return async (scene) => {
    const { at, fields } = await row(scene);
    return { at, fields, shows: `[data-command-of]:has-text("${text ?? scene.name}")` };
  };
}

/** Returns a function that counts the items added to a REST list after this call. */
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

/**
 * Returns a check that lets all jobs finish and reports whether `job` was canceled. A job lost in a restart counts as
 * canceled.
 */
export const isCanceled = (world: World, job: string) => async () => {
  await world.endJobs();
  return !(await world.has(`/jobs/${job}`)) || world.has(`/jobs/${job}`, '"state":"canceled"');
};

export const lacks = (world: World, path: string, text?: string) => async () =>
  !(await world.has(path, text));

/** Sets a quota that rejects all writes under the prefix. */
export const fillQuota = (world: World, prefix: string) => () =>
  world.do("PUT", `/quotas?prefix=${prefix}`, { bytes: 1 });
