/** Who a provider says that a client is, and the rules that map that identity to a user. */
import { hash } from "node:crypto";
import { type Static, Type } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import type { Issuer, Issuer_Rule as Rule } from "../../../proto/gen/keelson/command_pb";
import { type Claims, Rejection } from "./token-text";

/** The limit of OpenID Connect for `sub`. */
export const claimCharactersMax = 255;

export const IdentityShape = Type.Object({
  issuer: Type.String(),
  sub: Type.String(),
  /** Present only if the provider has verified it. */
  email: Type.Optional(Type.String()),
  groups: Type.Array(Type.String()),
  /** Set if `groups` is incomplete: see {@link groupsAbove}. */
  groupsAbove: Type.Optional(Type.String()),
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

/** An identity with the claims that it was derived from. */
export interface Presented {
  readonly identity: Identity;
  /** Used only in rejection messages. */
  readonly claims: Claims;
  /** Why the claims of the userinfo endpoint are missing. */
  readonly userinfoProblem?: string;
}

/** Throws a {@link Rejection}. */
export function identityOf(issuer: Issuer, claims: Claims): Identity {
  const { sub, email } = claims;
  if (!isName(sub)) throw new Rejection("the claim sub is missing or invalid");
  return {
    issuer: issuer.name,
    sub,
    ...(isName(email) && isEmailVerified(claims) && { email }),
    groups: [groupsIn(issuer, claims)].flat().filter((group) => typeof group === "string"),
  };
}

/** Entra ID has its own claim, which says that the owner of the domain is verified. It and Amazon Cognito may send strings. */
function isEmailVerified({ email_verified: verified = null, xms_edov: ofDomain }: Claims): boolean {
  if (verified !== null) return verified === true || verified === "true";
  return ofDomain === true || ofDomain === "true" || ofDomain === "1";
}

export function hasUnverifiedEmail({ identity, claims }: Presented): boolean {
  return identity.email === undefined && isName(claims["email"]);
}

/** The value of the claim that lists the groups. Undefined if it is missing. */
export function groupsIn({ groupsClaim = "groups" }: Issuer, claims: Claims): unknown {
  return valueAt(claims, groupsClaim);
}

/** Dots separate nested claims, but names such as URLs contain them too. So the longest name that exists is used. */
function valueAt(parent: unknown, path: string): unknown {
  if (typeof parent !== "object" || parent === null) return undefined;
  for (let end = path.length; end > 0; end = path.lastIndexOf(".", end - 1)) {
    const name = path.slice(0, end);
    if (!Object.hasOwn(parent, name)) continue;
    const value = (parent as Claims)[name];
    return end === path.length ? value : valueAt(value, path.slice(end + 1));
  }
  return undefined;
}

/** Only ASCII: Unicode's rules would make different addresses equal. */
export const lowerCase = (text: string): string =>
  text.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase());

/** A hash of the groups whose rules take precedence over `rule`. */
export function groupsAbove({ rules }: Issuer, rule: Rule): string {
  const above = rules.slice(0, rules.indexOf(rule)).filter(({ claim }) => claim === "group");
  return hash("sha256", above.map(({ value }) => value).join("\n"), "base64url");
}

/** The first rule that matches. Undefined also if one above it might match a group that the identity omits. */
export function ruleFor(
  issuer: Issuer,
  { sub, email, groups, groupsAbove: checked }: Identity,
): Rule | undefined {
  const address = email && lowerCase(email);
  const memberships = new Set(groups);
  const rule = issuer.rules.find(({ claim, value }) => {
    if (claim === "subject") return value === sub;
    return claim === "email" ? lowerCase(value) === address : claim === "group" && memberships.has(value);
  });
  return rule && (checked === undefined || checked === groupsAbove(issuer, rule)) ? rule : undefined;
}

/** The name in logs and histories. It includes the email address, because `sub` is often an opaque id. */
export function subjectOf({ issuer, sub, email }: Identity): string {
  return `${issuer}:${sub}${email === undefined || email === sub ? "" : ` <${email}>`}`;
}

export function ruleText({ claim, value, user }: Pick<Rule, "claim" | "value" | "user">): string {
  return `${claim} ${JSON.stringify(value)} as ${JSON.stringify(user)}`;
}
