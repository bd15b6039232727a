/** Warns when a deleted user's name is reused, because external certificates and issuer rules then match the new user. */
import type { Logger } from "../../base/log";
import { isCurrent } from "../../member/backlog";
import type { MemberWith } from "../../member/member";
import type { Issuer } from "../../proto/gen/keelson/command_pb";

/** Describes the rules that name a user. They outlive the user, so that no later rule matches instead. */
export function rulesNaming(name: string, issuers: readonly Issuer[]): string[] {
  return issuers.flatMap((issuer) =>
    issuer.rules
      .filter(({ user }) => user === name)
      .map(({ claim, value }) => `issuer ${issuer.name} with ${claim} ${JSON.stringify(value)}`),
  );
}

/** The warning for a user who has just been created, and whom `rules` already name. */
export function inheritedRulesWarning(rules: readonly string[] = []): string | undefined {
  if (rules.length === 0) return undefined;
  return `Existing single sign-on rules grant access as this user: ${rules.join("; ")}. If they were meant for a deleted user, remove them with "keelson apply".`;
}

export function warnOfReusedNames(
  member: MemberWith<"cluster" | "onAuthChange" | "state">,
  log: Logger,
): void {
  const exists = (name: string): boolean => member.state.auth.user(name) !== undefined;
  const findDeleted = () => [...member.state.auth.generations.all.keys()].filter((name) => !exists(name));
  let deleted = findDeleted();
  member.onAuthChange((result) => {
    if (result?.kind === "login") return;
    const users = deleted.filter(exists);
    deleted = findDeleted();
    if (users.length > 0 && isCurrent(member.state.appliedIndex, member.raft.briefStatus()))
      log.warn(
        "the name of a deleted user is in use again; issuer rules and certificates from other CAs that name it are valid again",
        { users },
      );
  });
}
