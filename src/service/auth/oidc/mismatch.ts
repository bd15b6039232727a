/** Explains to the operator why no rule matches. It quotes the rules, so it must not be shown to the client. */
import type { Issuer } from "../../../proto/gen/keelson/command_pb";
import { groupsIn, hasUnverifiedEmail, type Presented, subjectOf } from "./identity";
import { Rejection } from "./token-text";

const valueCharactersMax = 80;

export class Mismatch extends Rejection<"no rule matches"> {
  /** The short form, for the audit log. */
  readonly summary: string;

  /** Other claims may be confidential, so only the values of the subject, the address and the groups are included. */
  constructor(issuer: Issuer, presented: Presented) {
    const { identity, claims, userinfoProblem } = presented;
    const causes = Object.entries({
      email: emailCause(presented),
      group: groupCause(issuer, presented),
      subject: `the subject is ${quoted(identity.sub)}`,
    }).flatMap(([kind, cause]) => {
      const values = issuer.rules.filter(({ claim }) => claim === kind).map(({ value }) => value);
      return values.length === 0 ? [] : { kind, cause, values };
    });
    const names = Object.keys(claims);
    super("no rule matches", {
      subject: subjectOf(identity),
      groups: identity.groups,
      claims: listed(names, 800),
      ...Object.fromEntries(
        causes.map(({ kind, cause, values }) => [
          `${kind}Rules`,
          `${cause}; the rules expect ${listed(values, 500)}`,
        ]),
      ),
      ...(causes.length === 0 && { rules: "none" }),
      userinfo: userinfoProblem,
    });
    this.summary = [this.message, ...causes.map(({ cause }) => cause), `claims: ${listed(names, 200)}`].join(
      "; ",
    );
  }
}

function emailCause(presented: Presented): string {
  const { identity, claims } = presented;
  if (identity.email !== undefined) return `the address is ${quoted(identity.email)}`;
  return hasUnverifiedEmail(presented)
    ? `the address ${quoted(claims["email"] as string)} is not verified by email_verified or xms_edov`
    : 'the claim "email" is missing or invalid';
}

function groupCause(issuer: Issuer, { identity, claims }: Presented): string {
  if (identity.groups.length > 0) return `the groups are ${listed(identity.groups, 100)}`;
  const name = issuer.groupsClaim ?? "groups";
  if (groupsIn(issuer, claims) !== undefined) return `the claim ${quoted(name)} lists no names`;
  const isOverage =
    Object.hasOwn(claims["_claim_names"] ?? {}, name) || (name === "groups" && "hasgroups" in claims);
  return isOverage
    ? "the provider omitted the groups (group overage); configure it to send only the groups assigned to the application"
    : `the claim ${quoted(name)} is missing`;
}

function quoted(text: string): string {
  return JSON.stringify(text.length > valueCharactersMax ? `${text.slice(0, valueCharactersMax)}…` : text);
}

/** Truncates the list once its length reaches `characters`. */
function listed(values: readonly string[], characters: number): string {
  let text = "";
  for (const [index, value] of values.entries()) {
    if (text.length >= characters) return `${text} and ${values.length - index} more`;
    text += `${index === 0 ? "" : ", "}${quoted(value)}`;
  }
  return text;
}
