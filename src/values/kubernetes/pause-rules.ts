/** Which writes need the controllers to be paused, and of which control plane. */
import { type ObjectChange, objectOf } from "./write-rules";

/** The kinds that controllers remember or that have dependents. They are recognized by key, which is never encrypted. */
const rememberedKey = new RegExp(
  "/(?:namespaces|minions|persistentvolumes)/[^/]+$|" +
    "/(?:persistentvolumeclaims|resourceclaims|pods|services/specs|services/endpoints|endpointslices|" +
    "deployments|replicasets|statefulsets|daemonsets|controllers|jobs|cronjobs)/[^/]+/[^/]+$",
);

/** Whether a running controller could ignore or undo the change. `isAlone`: no other object is written. */
export function needsPause(change: ObjectChange, isAlone: boolean): boolean {
  const { owners, isEncrypted } = objectOf(change);
  return owners.length > 0 || rememberedKey.test(change.key) || (isEncrypted && !isAlone);
}

/** The `--etcd-prefix` of the object's API server. The key of an encrypted object allows several. */
export function prefixesOf(change: ObjectChange): string[] {
  const { prefix } = objectOf(change);
  if (prefix !== "") return [prefix];
  const segments = change.key.split("/");
  return [2, 3, 4].flatMap((count) =>
    count < segments.length ? `${segments.slice(0, -count).join("/")}/` : [],
  );
}
