/** What the REST API, the command and the console tell the user about a deletion. */
import { byteField } from "../../api/http/byte-fields";
import { fromBinaryString } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import { plural } from "../../base/text/format";
import type { Writer } from "../../state/history/writers";
import { stages } from "../../values/kubernetes/undelete-rules";
import type { Tally } from "../kv/batches";
import type { Remark, UndeletePlan } from "./plan";
import { isLarge, sizeText, type Space, usableBytesOf } from "../restore/quota-space";
import type { Target } from "./target";
import { createdKeysOf } from "./write";

export interface Deletion {
  readonly target: Target;
  /** The revision from which the keys are restored. */
  readonly revision: Revision;
  /** When the deletion began, and who began it. Unknown if the user chose the revision, or if no log covers it. */
  readonly timeMs?: number | undefined;
  readonly writer?: Writer | undefined;
  /** False if `revision` is only the last state that the backups have before the deletion. */
  readonly isExact: boolean;
}

/** A key as text, or as base64url if it is not valid UTF-8. */
type KeyJson = { readonly key?: string; readonly key64?: string };

export interface PlanReport {
  readonly counts: Readonly<Record<"create" | "existing" | "leftOut" | "skipped" | "cautions", number>>;
  /** The first keys to create, in the order of the stages. */
  readonly create: readonly KeyJson[];
  readonly skipped: readonly (KeyJson & { readonly text: string })[];
  readonly cautions: readonly (KeyJson & { readonly text: string })[];
  /** Sentences about the undelete as a whole. */
  readonly notes: readonly string[];
  readonly rejection?: string;
}

export interface UndeleteResult {
  readonly created: number;
  readonly existing: number;
  readonly leftOut: number;
  /** The keys that the plan skips, those whose lease has expired since, and the dependents of conflicts. */
  readonly skipped: number;
  readonly firstSkipped: PlanReport["skipped"];
  /** The keys that another client has created during the undelete. They are not changed. */
  readonly conflicts: number;
  readonly firstConflicts: readonly string[];
}

export const namedKeysMax = 1_000;

const keyJson = (key: string): KeyJson => byteField("key", fromBinaryString(key));

const remarksJson = (remarks: readonly Remark[]): PlanReport["skipped"] =>
  remarks.slice(0, namedKeysMax).map(({ key, text }) => ({ ...keyJson(key), text }));

function spaceNote(bytes: number, space: Space | undefined): string | undefined {
  if (space === undefined || !isLarge(bytes, space) || bytes <= usableBytesOf(space)) return undefined;
  return (
    `The keys need about ${sizeText(bytes)}, but only ${sizeText(space.freeBytes)} of the database quota is free, and part of that is reserved for other clients. The undelete stops ` +
    "before the store is full. To make space, increase --quota-backend-bytes, or compact and defragment before you confirm: " +
    "this preview has its own copy of the keys."
  );
}

/** `survivors` are the keys that the plan does not include, because they were never deleted. */
export function planReportOf(plan: UndeletePlan, survivors: number, keysMax: number): PlanReport {
  const { existing, leftOut, encrypted, skipped, cautions, rejection } = plan;
  const create = createdKeysOf(plan);
  return {
    counts: {
      create,
      existing: existing + survivors,
      leftOut,
      skipped: skipped.length,
      cautions: cautions.length,
    },
    create: plan.stages
      .flatMap((keys) => keys.slice(0, keysMax))
      .slice(0, keysMax)
      .map(keyJson),
    skipped: remarksJson(skipped),
    cautions: remarksJson(cautions),
    notes: [
      "Only missing keys are created; no key is overwritten or deleted.",
      leftOut > 0 &&
        "Pods and endpoints that a controller recreates are left out, as are expired events and objects that were already being deleted.",
      encrypted > 0 &&
        `The API server has encrypted ${plural(encrypted, "object")}, whose owners and contents cannot be checked. Objects with finalizers are restored as Terminating unless you specify a time before the deletion.`,
      plan.stages[stages.ofUnwatchedOwners]!.length > 0 &&
        "The undelete pauses for about a minute, until the garbage collector of Kubernetes watches the restored definition again.",
      spaceNote(plan.bytes, plan.space),
    ].filter((note) => typeof note === "string"),
    ...(rejection !== undefined && { rejection }),
  };
}

/** Builds the result of an undelete. `unwritten` lists the planned keys that were skipped during the writes. */
export function resultOf(
  plan: UndeletePlan,
  survivors: number,
  tally: Tally,
  unwritten: readonly Remark[],
): UndeleteResult {
  const skipped = [...unwritten, ...plan.skipped];
  return {
    created: tally.puts,
    existing: plan.existing + survivors,
    leftOut: plan.leftOut,
    skipped: skipped.length + tally.expired,
    firstSkipped: remarksJson(skipped),
    conflicts: tally.modified,
    firstConflicts: tally.firstModified.map((key) => Buffer.from(key).toString()),
  };
}
