/** The section `issuers`: the identity providers, each with the rules that map its tokens to users. */
import { createPublicKey, hash } from "node:crypto";
import { isAbsolute } from "node:path";
import { create } from "@bufbuild/protobuf";
import { type Static, Type } from "@sinclair/typebox";
import { attempt } from "../../../base/attempt";
import { messageOf } from "../../../base/errors";
import { remotePathOrHidden } from "../../../base/files/secret-path";
import { isLoopbackHost } from "../../../base/net/loopback";
import { type Issuer, IssuerSchema, IssuersSchema } from "../../../proto/gen/keelson/command_pb";
import { ruleText } from "../../auth/oidc/identity";
import { keysMax, publicKeyFields, rsaBitsMin } from "../../auth/oidc/signing-keys";
import { BadSetup, Field, jsonSource } from "../field";
import { closedObject, type Detail, type Plan, section, setDetails } from "../section";

const issuersMax = 16;
const rulesMax = 1_000;
const scopesMax = 20;
const textBytesMax = 1_024;
const claims = ["subject", "email", "group"] as const;
const fileNames = ["clientSecretFile", "caFile", "bearerTokenFile"] as const;
const optionalNames = ["groupsClaim", "clientId", "clientSecretEnv", ...fileNames] as const;

const optional = (description: string) => Type.Optional(Type.String({ description }));
const RuleShape = closedObject("SetupIssuerRule", {
  subject: optional("Matches the claim `sub`. A rule has exactly one of subject, email and group."),
  email: optional("Matches a verified email address."),
  group: optional("Matches one of the groups."),
  user: Type.String(),
});
const IssuerShape = closedObject("SetupIssuer", {
  name: Type.String(),
  url: Type.String({ description: "Must equal the claim `iss`." }),
  audience: Type.String({ description: "Must be in the claim `aud` of a bearer token." }),
  rules: Type.Array(RuleShape, { description: "The first rule that matches decides." }),
  groupsClaim: optional("The claim with the groups. Dots select nested claims. Default: `groups`."),
  clientId: optional("If set, the console offers this issuer on its sign-in page."),
  scopes: Type.Optional(
    Type.Array(Type.String(), {
      description: "Requested besides `openid`. Default: `email`, `profile` and `groups`, if allowed.",
    }),
  ),
  clientSecretFile: optional("A file on each member that contains the client secret."),
  clientSecretEnv: optional(
    "A variable of each member that contains the client secret. Must begin with `OIDC_`.",
  ),
  caFile: optional("A file on each member with the CA certificates that verify the issuer."),
  bearerTokenFile: optional(
    "A file on each member with a token for fetching the discovery document and the keys.",
  ),
  keys: optional("A JSON Web Key Set, which is used instead of the one that the issuer publishes."),
});
export type Wanted = Static<typeof IssuerShape>;

export const issuers = section({
  shape: Type.Array(IssuerShape),
  read: (list) => list.distinct(issuersMax, readIssuer, ({ name }) => name),
  plan(wanted, plan) {
    const { issuers: stored } = plan.member.state.auth;
    const changesBefore = plan.changes.length;
    const list = wanted.map((one) => {
      const before = stored.find(({ name }) => name === one.name);
      const issuer = plannedIssuer(one, before, plan);
      plan.put({ kind: "issuer", name: one.name }, before !== undefined, issuerDetails(before, issuer));
      return issuer;
    });
    for (const issuer of stored) {
      const { name } = issuer;
      if (!wanted.some((one) => one.name === name) && !plan.prune({ kind: "issuer", name }))
        list.push(issuer);
    }
    checkTogether(list);
    if (plan.changes.length > changesBefore) plan.command.issuers = create(IssuersSchema, { list });
  },
});

function readIssuer(field: Field): Wanted {
  const given = field.fields(["name", "url", "audience", "rules", ...optionalNames, "scopes", "keys"], {
    clientSecret: 'secrets are not stored in this file; use "clientSecretFile" or "clientSecretEnv"',
  });
  const required = (name: keyof typeof given): Field =>
    given[name] ?? field.refuse(`missing field "${name}"`);
  const name = required("name").text();
  if (!/^[A-Za-z\d][\w.-]{0,39}$/.test(name))
    required("name").refuse(
      'must be 1 to 40 letters, digits, ".", "_" or "-", and begin with a letter or digit',
    );
  const issuer: Wanted = {
    name,
    url: readUrl(required("url")),
    audience: readLine(required("audience")),
    rules: required("rules").distinct(rulesMax, readRule, ({ user: _user, ...match }) =>
      JSON.stringify(match),
    ),
  };
  for (const one of optionalNames) if (given[one] !== undefined) issuer[one] = readLine(given[one]);
  for (const one of fileNames) if (given[one] !== undefined) issuer[one] = readPath(given[one]);
  checkClient(given);
  if (given.scopes !== undefined) issuer.scopes = given.scopes.distinct(scopesMax, readScope, String);
  if (given.keys !== undefined) issuer.keys = readKeys(given.keys);
  return issuer;
}

function readPath(field: Field): string {
  const path = field.text();
  if (!isAbsolute(path)) field.refuse("must be an absolute path, because each member reads it");
  return remotePathOrHidden(path);
}

type ClientFields = Partial<Record<"clientId" | "clientSecretFile" | "clientSecretEnv" | "scopes", Field>>;

/** Checks the settings with which the console signs in at the issuer. */
function checkClient({ clientId, clientSecretFile, clientSecretEnv, scopes }: ClientFields): void {
  // Without the required prefix, anyone who may apply a setup could make members send any environment variable to a server.
  if (clientSecretEnv && !/^OIDC_\w+$/.test(clientSecretEnv.text()))
    clientSecretEnv.refuse('expected the name of an environment variable that begins with "OIDC_"');
  if (clientSecretFile && clientSecretEnv)
    clientSecretEnv.refuse('cannot be used with "clientSecretFile"; remove one');
  if (clientId === undefined) (clientSecretFile ?? clientSecretEnv ?? scopes)?.refuse('requires "clientId"');
}

function readLine(field: Field): string {
  const text = field.text();
  if (text === "" || Buffer.byteLength(text) > textBytesMax || /^\s|\s$|\p{Cc}/u.test(text))
    field.refuse(`must be one line of 1 to ${textBytesMax} bytes, without surrounding spaces`);
  return text;
}

function readScope(field: Field): string {
  const scope = readLine(field);
  if (/[^!-~]|[",\\]/.test(scope)) field.refuse("expected a single scope; list several as [email, groups]");
  return scope;
}

function readUrl(field: Field): string {
  const text = readLine(field);
  const url = URL.parse(text);
  if (url === null || /[?#]/.test(text) || url.username + url.password !== "")
    return field.refuse("expected a URL without credentials or a query, such as https://login.example.com");
  if (url.protocol !== "https:" && !(url.protocol === "http:" && isLoopbackHost(url.hostname)))
    field.refuse("must use https, unless the issuer is on loopback");
  if (text.endsWith("/.well-known/openid-configuration"))
    field.refuse('remove "/.well-known/openid-configuration"');
  return text;
}

function readRule(field: Field): Static<typeof RuleShape> {
  const given = field.fields([...claims, "user"]);
  const [claim, other] = claims.filter((one) => given[one] !== undefined);
  if (claim === undefined || other !== undefined)
    return field.refuse('requires exactly one of "subject", "email" and "group"');
  const value = readLine(given[claim]!);
  if (value.includes("*"))
    given[claim]!.refuse("wildcards are not supported; list each value, or use a group");
  return { [claim]: value, user: given.user?.name() ?? field.refuse('missing field "user"') };
}

/** Reads a JSON Web Key Set, given as JSON text or as part of the document. */
function readKeys(field: Field): string {
  if (!field.isText) {
    const list = field.isList ? field : (field.fields(["keys"]).keys ?? field.refuse('missing field "keys"'));
    const keys = list.list(keysMax).map(readKey);
    return keys.length === 0 ? field.refuse("contains no key") : JSON.stringify({ keys });
  }
  // The parser's message would quote the text, which may be a private key.
  const json: unknown = attempt(() => JSON.parse(field.text()));
  if (typeof json !== "object") field.refuse('expected a JSON Web Key Set, such as {"keys": [...]}');
  try {
    return readKeys(new Field(jsonSource, json));
  } catch (error) {
    return field.refuse(messageOf(error));
  }
}

function readKey(field: Field): object {
  const given = field.texts();
  if (given.has("d") || given.has("k"))
    field.refuse("is a private or symmetric key; use the issuer's public keys");
  const key = Object.fromEntries(
    publicKeyFields.flatMap((name) => (given.has(name) ? [[name, given.get(name)]] : [])),
  );
  let bits: number | undefined;
  try {
    bits = createPublicKey({ key, format: "jwk" }).asymmetricKeyDetails?.modulusLength;
  } catch {
    field.refuse("is not a valid public JSON Web Key");
  }
  if (bits !== undefined && bits < rsaBitsMin) field.refuse(`has ${bits} bits; the minimum is ${rsaBitsMin}`);
  return key;
}

export function issuerOf({ rules, scopes, ...settings }: Wanted): Issuer {
  return create(IssuerSchema, {
    ...settings,
    scopes: scopes === undefined ? [] : [...new Set(["openid", ...scopes])],
    rules: rules.map(({ user, ...match }) => {
      const [claim, value] = Object.entries(match)[0]!;
      return { claim, value, user };
    }),
  });
}

/** Console sessions are bound to a rule's `addedAfter`, so existing rules keep theirs. */
function plannedIssuer(wanted: Wanted, before: Issuer | undefined, plan: Plan): Issuer {
  const { member, command, absentUsers } = plan;
  const kept = new Map(before?.rules.map((rule) => [ruleText(rule), rule]));
  const added = new Set(command.users.map(({ name }) => Buffer.from(name).toString()));
  const remains = (user: string): boolean =>
    member.state.auth.user(user) !== undefined && !command.deletedUsers.includes(user);
  const issuer = issuerOf(wanted);
  const rules = issuer.rules.map((rule) => {
    const { user } = rule;
    if (!added.has(user) && !remains(user) && !absentUsers.has(user))
      throw new BadSetup(
        `issuer "${issuer.name}": user ${JSON.stringify(user)} does not exist; add it to "users"`,
      );
    return kept.get(ruleText(rule)) ?? { ...rule, addedAfter: member.state.auth.revision };
  });
  return { ...issuer, rules };
}

function acceptSameTokens(one: Wanted | Issuer, other: Wanted | Issuer): boolean {
  return one.url === other.url && one.audience === other.audience;
}

/** What may keep the issuers from being applied, as far as the file alone shows it. */
export function issuerWarnings(wanted: readonly Wanted[], users: ReadonlySet<string>): string[] {
  return wanted.flatMap((issuer) => {
    const first = wanted.find((one) => acceptSameTokens(one, issuer))!;
    if (first !== issuer)
      return `issuers "${first.name}" and "${issuer.name}" have the same url and audience, so the file cannot be applied; merge them`;
    return [...new Set(issuer.rules.map(({ user }) => user)).difference(users)].map(
      (user) =>
        `issuer "${issuer.name}": user ${JSON.stringify(user)} is not in "users"; unless it exists in the cluster, the file cannot be applied`,
    );
  });
}

/** Also covers the issuers that the setup does not list. */
function checkTogether(list: readonly Issuer[]): void {
  if (list.length > issuersMax)
    throw new BadSetup(`the cluster would have ${list.length} issuers; the limit is ${issuersMax}`);
  for (const issuer of list) {
    const first = list.find((one) => acceptSameTokens(one, issuer))!;
    if (first !== issuer)
      throw new BadSetup(
        `issuers "${first.name}" and "${issuer.name}" have the same url and audience; merge them, or remove one with --prune`,
      );
  }
}

export function issuerDetails(before: Issuer | undefined, after: Issuer): Detail[] {
  const details = (["url", "audience", ...optionalNames, "keys"] as const).flatMap((field): Detail[] => {
    const [had, has] = [before, after].map((issuer) => {
      const value = issuer?.[field];
      return field === "keys" && value !== undefined ? `sha256:${hash("sha256", value).slice(0, 16)}` : value;
    });
    return had === has ? [] : [{ field, ...(had && { before: had }), ...(has && { after: has }) }];
  });
  const [had, has] = [before?.rules.map(ruleText) ?? [], after.rules.map(ruleText)];
  const kept = new Set(had).intersection(new Set(has));
  const orderOf = (rules: readonly string[]): string => rules.filter((rule) => kept.has(rule)).join("\n");
  const order = orderOf(had) === orderOf(has) ? [] : [{ field: "order of rules" }];
  return [
    ...details,
    ...setDetails("scope", before?.scopes ?? [], after.scopes),
    ...setDetails("rule", had, has),
    ...order,
  ];
}
