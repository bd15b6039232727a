/** Replays the writes of Kubernetes objects, and checks each revision as an API server's watch would deliver it. */
import { fromBinary } from "@bufbuild/protobuf";
import { KeyValueSchema } from "../../../../src/proto/gen/etcd/kv_pb";
import type { Change, RevisionChanges } from "../../../../src/state/mvcc/changes";
import { leasePaths, leaseSpecOf } from "../controllers";

interface StoredObject {
  readonly metadata: { readonly uid: string; readonly ownerReferences?: readonly { readonly uid: string }[] };
  readonly spec?: { readonly claimRef?: { readonly uid: string } };
}

/** Values by their key after the API server's prefix. */
type State = ReadonlyMap<string, string>;

/** The UIDs of the object's owners, or of its claim. All volumes of the action have the reclaim policy `Delete`. */
function neededBy(value: string): string[] {
  const { metadata, spec } = JSON.parse(value) as StoredObject;
  return [...(metadata.ownerReferences ?? []), ...(spec?.claimRef ? [spec.claimRef] : [])].map(
    ({ uid }) => uid,
  );
}

/** The objects that Kubernetes would delete or erase. */
function endangeredIn(state: State): Set<string> {
  const uids = new Set(state.values().map((value) => (JSON.parse(value) as StoredObject).metadata.uid));
  return new Set(state.keys().filter((path) => !neededBy(state.get(path)!).every((uid) => uids.has(uid))));
}

const isPaused = (state: State): boolean =>
  leasePaths.every((path) => leaseSpecOf(state.get(path)!).holderIdentity?.startsWith("keelson-restore-"));

/** Related objects of the action have the same name. */
const nameOf = (path: string): string => path.split("/").at(-1)!;

/** `written` has the paths of the objects that one revision has written or deleted. */
function problemsOf(before: State, after: State, written: readonly string[]): string[] {
  const wereEndangered = endangeredIn(before);
  const endangered = [...endangeredIn(after)].filter(
    // Deleting an owner before its dependent loses nothing.
    (path) => written.includes(path) || (path.startsWith("persistentvolumes/") && !wereEndangered.has(path)),
  );
  return [
    ...endangered.map((path) => `${path} lacks its owner or claim`),
    ...(new Set(written.map(nameOf)).size > 1 ? [`unrelated objects share it: ${written.join()}`] : []),
    ...(before.has(leasePaths[0]!) && !isPaused(before) ? [`the controllers run: ${written.join()}`] : []),
  ];
}

/** Checks the revisions after `start`, and counts their changes of objects. `prefix` must be newer than the log. */
export function replayObjects(log: readonly RevisionChanges[], prefix: string, start: number) {
  const pathOf = ({ key }: Change): string => key.slice(prefix.length);
  const [state, problems] = [new Map<string, string>(), [] as string[]];
  let count = 0;
  for (const { revision, changes: all } of log) {
    const changes = all.filter(({ key }) => key.startsWith(prefix));
    const written = changes.map(pathOf).filter((path) => revision > start && !leasePaths.includes(path));
    const before = written.length > 0 ? new Map(state) : undefined;
    for (const change of changes)
      if (change.type === "delete") state.delete(pathOf(change));
      else state.set(pathOf(change), Buffer.from(fromBinary(KeyValueSchema, change.record).value).toString());
    if (before === undefined) continue;
    problems.push(...problemsOf(before, state, written).map((text) => `at revision ${revision}, ${text}`));
    count += written.length;
  }
  return { state, count, problems };
}
