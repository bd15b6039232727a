/** Who a provider says that a client is, and the rules that map that identity to a user. */
import { type Static, Type } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import type { Issuer, Issuer_Rule as Rule } from "../../../proto/gen/keelson/command_pb";
import { type Claims, Rejection } from "./token-text";

/** The limit of OpenID Connect for `sub`. */
const claimCharactersMax = 255;

export const IdentityShape = Type.Object({
  issuer: Type.String(),
  sub: Type.String(),
  /** Present only if the provider has verified it. */
  email: Type.Optional(Type.String()),
  groups: Type.Array(Type.String()),
});
export type Identity = Static<typeof IdentityShape>;

/** Throws if the text is not an identity in JSON. */
export function parseIdentity(text: string): Identity {
  const json: unknown = JSON.parse(text);
  if (Value.Check(IdentityShape, json)) return json;
  throw new TypeError("invalid identity");
}

const isName = (value: unknown): value is string =>
  typeof value === "string" &&
  value !== "" &&
  value.length <= claimCharactersMax &&
  !/[\p{Cc}\p{Cs}]/u.test(value);

/** Throws a {@link Rejection}. */
export function identityOf({ name, groupsClaim = "groups" }: Issuer, claims: Claims): Identity {
  const { sub, email, email_verified: verified } = claims;
  if (!isName(sub)) throw new Rejection("the claim sub is missing or invalid");
  return {
    issuer: name,
    sub,
    // Amazon Cognito sends a string.
    ...(isName(email) && (verified === true || verified === "true") && { email }),
    groups: [claims[groupsClaim]].flat().filter((group) => typeof group === "string"),
  };
}

/** Only ASCII: Unicode's rules would make different addresses equal. */
const lowerCase = (text: string): string => text.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase());

/** The first rule that matches. */
export function ruleFor({ rules }: Issuer, { sub, email, groups }: Identity): Rule | undefined {
  const address = email && lowerCase(email);
  const memberships = new Set(groups);
  return rules.find(({ claim, value }) => {
    if (claim === "subject") return value === sub;
    return claim === "email" ? lowerCase(value) === address : claim === "group" && memberships.has(value);
  });
}

/** The name in logs and histories. It includes the email address, because `sub` is often an opaque id. */
export function subjectOf({ issuer, sub, email }: Identity): string {
  return `${issuer}:${sub}${email === undefined || email === sub ? "" : ` <${email}>`}`;
}

export function ruleText({ claim, value, user }: Pick<Rule, "claim" | "value" | "user">): string {
  return `${claim} ${JSON.stringify(value)} as ${JSON.stringify(user)}`;
}
