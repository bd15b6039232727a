/** A rollout deletes the objects that the file omits, but `keelson apply` does not. So a dry run warns about them. */
import { rootName } from "../../../state/auth/auth-table";
import type { Setup } from "../setup";
import { isCopied } from "../standby";
import { AgreedRecord } from "./agreed";
import { labelsOf, objectsIn, objectsOf, type State } from "./objects";
import { fileOf } from "./sources";

const removableKinds = new Set(["user", "role", "issuer", "protectedPrefix", "prefixQuota", "userQuota"]);

export function rolloutWarnings(setup: Setup, state: State): string[] {
  const agreed = new AgreedRecord(state.namedRecords, "file").value;
  if (agreed === undefined) return [];
  const [listed, now] = [objectsOf(fileOf(setup), state), objectsIn(state)];
  const deleted = [...objectsOf(agreed.file, state)].flatMap(([label, object]) => {
    const isRoot = object.kind === "user" && object.name === rootName;
    const isRemovable = removableKinds.has(object.kind) && !isRoot && !isCopied(object, state, setup);
    return isRemovable && now.has(label) && !listed.has(label) ? object : [];
  });
  if (deleted.length === 0) return [];
  return [`Rolling out this file with --apply-file would delete ${labelsOf(deleted)}.`];
}
