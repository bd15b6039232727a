/** Finds the missing keys of a deletion of which the retained history has a later version. */
import type { Revision } from "../../base/ids";
import type { StateMachine } from "../../state/state-machine";
import { isTransient } from "../../values/kubernetes/deletion-rules";
import { readVersion } from "./removals";
import type { Deletion } from "./report";
import type { RetainedHistory } from "./retained-history";
import type { Item } from "./surroundings";
import { isOwnKey } from "./target";

export async function outdatedKeysOf(
  state: StateMachine,
  history: RetainedHistory,
  { target, revision }: Deletion,
  items: readonly Item[],
): Promise<string[]> {
  const outdated: string[] = [];
  for (const { key, object, isContext } of items) {
    await history.pace();
    const isMissing = state.store.index.find(key)?.live !== true;
    if (!isMissing || isContext || (object !== undefined && isTransient(object))) continue;
    const newer = await lastIntactVersionAfter(state, history, key, revision);
    // Controllers update contents and dependents during a deletion, and undoing that is wanted. So those count only if
    // they were created again, as by an earlier undelete.
    if (newer !== undefined && (newer.create > revision || isOwnKey(target, key))) outdated.push(key);
  }
  return outdated;
}

/** The key's last version before its deletion began, if that was written after revision `after`. */
async function lastIntactVersionAfter(
  state: StateMachine,
  history: RetainedHistory,
  key: string,
  after: Revision,
): Promise<{ readonly create: Revision } | undefined> {
  for (let until = history.newest; until > after; await history.pace()) {
    // An entry is stale after a pause.
    const entry = state.store.index.find(key);
    const at = (entry?.retainedUpTo(until) ?? 0) - 1;
    if (entry === undefined || at < 0 || entry.mainOf(at) <= after) return undefined;
    const sequence = entry.sequenceOf(at);
    const version = sequence < 0 ? undefined : readVersion(state, key, sequence);
    if (version !== undefined && version.object?.isTerminating !== true) return version;
    until = entry.mainOf(at) - 1;
  }
  return undefined;
}
