/** Plans what `--apply-file` changes in the cluster, once `rules/versions.ts` has chosen the action. */
import { assert } from "../../base/assert";
import { shortened } from "../../base/text/format";
import { inByteOrder, rootName } from "../../state/auth/auth-table";
import { baselineKind } from "../../state/setup";
import { objectText } from "./diff";
import { FileBaseline } from "./file-baseline";
import { type FileVersions, hasOwnUsers, lacksAuthentication } from "./file-versions";
import { planGranted } from "./granted-access";
import { isAccess } from "./rules/restored";
import type { FileAction } from "./rules/versions";
import { Plan } from "./section";
import { noteFileRecipients, planFileBackup } from "./sections/backup";
import { planSetup, type Setup } from "./setup";

export const listOf = (texts: readonly string[]): string => shortened(texts.join(", "), 300);

/** Returns warnings for the log. `versions` must be those that the action was chosen with. */
export async function planAction(
  action: FileAction,
  setup: Setup,
  versions: FileVersions,
  plan: Plan,
): Promise<string[]> {
  if (action === "apply") {
    await versions.record(setup, plan, { takesEffect: true });
    return planFile(setup, plan);
  }
  if (action === "skip") {
    await versions.record(setup, plan, { takesEffect: false });
    if (setup.backup?.recipients) noteFileRecipients(setup.backup.recipients, plan);
  }
  if (lacksAuthentication(setup, plan.member)) await planAuthentication(setup, plan);
  return [];
}

/** A member must not serve without the authentication that its file requires, whichever version that is. */
async function planAuthentication({ users = [] }: Setup, plan: Plan): Promise<void> {
  const { auth } = plan.member.state;
  // Authentication cannot be enabled without root. If root exists, it keeps its password and its roles.
  const listed = users.find(({ name }) => name === rootName);
  assert(listed !== undefined, "a validated setup that requires authentication must list the root user");
  const roles = inByteOrder(new Set([rootName, ...(auth.user(rootName)?.roles ?? [])]));
  plan.keptPasswords.add(rootName);
  await planSetup({ users: [{ ...listed, roles }], authentication: true }, plan);
}

/** Plans the file without the access that was removed since it was last applied. Returns warnings. */
async function planFile(setup: Setup, plan: Plan): Promise<string[]> {
  const baseline = new FileBaseline(plan.member, setup);
  plan.renamesIssuers = true;
  const { backup, ...others } = await baseline.plan(plan);
  await planSetup(others, plan);
  const removed = [...baseline.removed];
  if (backup && planFileBackup(backup, plan)) removed.push("the backup recipients");
  planGranted(setup, plan);
  const keptPasswords = Array.from(plan.keptPasswords, (name) => objectText({ kind: "user", name }));
  return [
    ...warningAbout(removed, "the setup file does not restore removed access"),
    ...warningAbout(keptPasswords, "the setup file does not restore replaced passwords"),
    ...warningAbout(
      untrackedChanges(plan),
      "the setup file may have restored removed access or replaced passwords, because its previous version is unknown",
    ),
  ];
}

function warningAbout(items: readonly string[], text: string): string[] {
  return items.length === 0 ? [] : [`${text}: ${listOf(items)}`];
}

/**
 * Returns the changed users, roles and issuers if there is no baseline, because any such change may restore removed access.
 * Returns an empty list if the cluster has no users other than a root user without a password.
 */
function untrackedChanges({ member, changes }: Plan): string[] {
  if (member.state.namedRecords.count(baselineKind) > 0 || !hasOwnUsers(member)) return [];
  return changes.filter(isAccess).map(objectText);
}

/** Describes the removed access and replaced secrets that `keelson apply` would bring back, unlike the flag. */
export async function broughtBackByCommand(setup: Setup, { member, passwords }: Plan): Promise<string[]> {
  const trial = new Plan(member, passwords, false);
  const baseline = new FileBaseline(member, setup);
  await baseline.plan(trial);
  return [
    ...baseline.removed,
    ...Array.from(trial.keptPasswords, (name) => `the password of ${objectText({ kind: "user", name })}`),
    ...(setup.backup && planFileBackup(setup.backup, trial) ? ["the backup recipients"] : []),
  ];
}
