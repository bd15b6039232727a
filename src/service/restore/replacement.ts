/** What replacing the whole store does to the keys, and which controllers it must pause. */
import { pacer } from "../../api/pacer";
import { toBinaryString } from "../../base/bytes";
import type { StateMachine } from "../../state/state-machine";
import type { OpenedSnapshot } from "../../storage/jobs/opened-snapshot";
import { isKeyOfNamespace, prefixOfNamespace } from "../../values/kubernetes/key-paths";
import { type PausePlan, planPause } from "../write-back/controller-pause";
import { mayBeLock } from "../write-back/revert";
import type { ReadableStore } from "../write-back/store";
import { Tally } from "../write-back/tally";
import { changesIn } from "./copy-back";

const sliceKeys = 2_000;

/** Replacing the store restores the leases too, so it skips only locks. `snapshot` must have been compared with the store. */
export async function tallyReplacement(snapshot: OpenedSnapshot, store: ReadableStore): Promise<Tally> {
  const tally = new Tally();
  for await (const { key, old, base } of changesIn(snapshot, { kind: "prefix", name: "" })) {
    const [now] = await store.read([toBinaryString(key)], false);
    const action = old === undefined ? "deleted" : base === 0n ? "created" : "overwritten";
    tally.count(mayBeLock(toBinaryString(key), old?.lease, now?.lease) ? "lock" : action, key);
  }
  return tally;
}

/** Plans the pause of every control plane in the store. */
export async function planWholePause(state: StateMachine, store: ReadableStore): Promise<PausePlan> {
  const [prefixes, pace] = [[] as string[], pacer()];
  const addPrefix = (key: string): void => {
    if (isKeyOfNamespace(key, "kube-system")) prefixes.push(prefixOfNamespace(key)!);
  };
  // Every `--etcd-prefix` starts with a slash, and "0" is the next character.
  for (let from: string | undefined = "/"; from !== undefined; await pace()) {
    const start: string = from;
    let visited = 0;
    from = undefined;
    state.store.index.walkChanged(start, "0", 0, (key) => {
      if (visited++ < sliceKeys) addPrefix(key);
      else from = key;
      return from === undefined;
    });
  }
  return planPause(store, prefixes);
}
