/** The states of the condition `setup-file`, with their texts and remedies. */
import { type Condition, failed, notChecked, overdue, verified, warning } from "../../base/domain/condition";
import { listOf } from "./file-plan";
import { chooseAction, type FileFacts } from "./rules/versions";

const name = "setup-file";
/** How long attempts may fail for a reason that is usually temporary. */
const patienceMs = 30_000;
/** Appended to every remedy that recommends `keelson apply`, which sets everything that the file lists. */
const dryRunFirst =
  "Use --dry-run first: keelson apply also brings back removed access and replaced passwords.";
const rollbackGrants = "After that, an older file that lists the removed access can grant it again.";

export const beingApplied: Condition = notChecked(name, "The setup file is being applied.");
export const beingCompared: Condition = notChecked(
  name,
  "The setup file is being compared with the cluster.",
);
export const passwordNotRead: Condition = notChecked(
  name,
  "The setup file has a new passwordEnv, which is read at the next start. The rest is applied.",
);

/** Only root sees the cause, because it may name users and issuers. */
function failure(path: string, what: string, cause: string, remedy: string): Condition {
  const forRoot = { text: `The setup file ${path} ${what}: ${cause}.`, remedy };
  return { ...failed(name, `The setup file ${what}.`, remedy), forRoot };
}

export function unreadable(path: string, problem: string): Condition {
  return failure(
    path,
    "is missing or invalid",
    problem,
    "Restore or correct the file before you restart this member.",
  );
}

export function rejected(path: string, problem: string): Condition {
  return failure(path, "is not applied", problem, "Correct the file, and restart this member.");
}

export function changesPending(path: string, changes: string, remedy: string): Condition {
  return failure(path, "has changes that are not applied", changes, remedy);
}

/** The condition becomes overdue once `failingForMs` reaches `patienceMs`. Omit the argument if there is no deadline. */
export function notAppliedYet(problem: string, failingForMs = 0): Condition {
  const text = `The setup file is not applied yet: ${problem}.`;
  return failingForMs < patienceMs ? notChecked(name, text) : overdue(name, text);
}

export function notInEffect(upToDateMembers: readonly string[]): Condition {
  const step =
    upToDateMembers.length > 0
      ? `The version in effect is that of ${upToDateMembers.join(", ")}. Give all members the correct file. If this warning remains after their restart,`
      : "No member has that version. Give all members the correct file, and";
  const remedy = `${step} run keelson apply with the file. ${dryRunFirst}`;
  return warning(name, "Another version of the setup file is in effect.", remedy);
}

/** `delayingEdits` is empty if only whole objects or settings were removed. */
export function listsRemovedAccess(access: string, delayingEdits: string): Condition {
  const text = "The setup file lists access that was removed from the cluster";
  const delay = delayingEdits === "" ? "" : ` ${editsWaitText(delayingEdits)}`;
  const remedy = `Remove it from the file too, or keep it there to grant it again. Then run keelson apply with the file. ${rollbackGrants} ${dryRunFirst}`;
  return { ...warning(name, `${text}.`, remedy), forRoot: { text: `${text}: ${access}.${delay}`, remedy } };
}

function editsWaitText(objects: string): string {
  return `An edit of the setup file may wait as a whole if it adds access to ${objects}, where some was removed outside the file.`;
}

export function editsWait(objects: string): Condition {
  const remedy = `To clear this, run keelson apply with the file, even if that shows no changes. ${rollbackGrants} ${dryRunFirst}`;
  const forRoot = { text: editsWaitText(objects), remedy };
  return { ...warning(name, editsWaitText("a role, user or issuer"), remedy), forRoot };
}

/** What a dry run of `keelson apply` says instead of {@link editsWait}. */
export function editsWaitWarning(objects: string): string {
  return `${editsWaitText(objects)} To clear this, run keelson apply without --dry-run, and give all members the same file. ${rollbackGrants}`;
}

export function passwordsNotInEffect(users: string): Condition {
  const text = "A password differs from the setup file, because it was changed outside the file";
  const remedy =
    "Give the file the current password or a new one. To use the file's setting, run keelson apply with the file.";
  return { ...warning(name, `${text}.`, remedy), forRoot: { text: `${text}: ${users}.`, remedy } };
}

export const recipientsNotInEffect: Condition = warning(
  name,
  "The backup recipients in the setup file are not in effect, because they may be outdated.",
  `Update the file. To use its recipients, run keelson apply with the file. ${dryRunFirst}`,
);
export const notReadRecently: Condition = notChecked(
  name,
  "The setup file was applied, but has not been read recently.",
);
export const applied: Condition = verified(name, "The setup file is applied.");
export const appliedOnStandby: Condition = verified(
  name,
  "The setup file is applied, except for the users and roles, which are the source's.",
);

/** Tells root what the recommended `keelson apply` would bring back. */
export function withBroughtBack(condition: Condition, items: readonly string[]): Condition {
  if (items.length === 0) return condition;
  const { text, remedy } = condition.forRoot ?? condition;
  return { ...condition, forRoot: { text, remedy: `${remedy} Here, it would bring back ${listOf(items)}.` } };
}

/** Says how to apply the pending changes. Names only members whose restart would apply them. */
export function remedyFor(facts: FileFacts, ownName: string): string {
  return `${nextStep(facts, ownName)} ${dryRunFirst}`;
}

function nextStep(facts: FileFacts, ownName: string): string {
  if (chooseAction(facts) !== "wait") return `Restart ${ownName}, or run keelson apply with the file.`;
  const update = "Update it, or run keelson apply with it.";
  if (facts.isOutdated) return `The file would undo a later version. ${update}`;
  if (facts.extendedAfterRemoval.length > 0)
    return "The file adds access where some was removed outside the file. Run keelson apply with it.";
  if (facts.undoesRestore) return `The file would change restored or copied access, or quotas. ${update}`;
  // The file may be an edit or an outdated copy: a repair, a restore or a promotion drops the record of this member's version.
  return (
    `The version in effect is that of ${facts.upToDateMembers.join(", ")}. If this file is older, replace it with that version. ` +
    `If it is newer, restart ${facts.upToDateMembers.join(" or ")} with it, or run keelson apply with it.`
  );
}
