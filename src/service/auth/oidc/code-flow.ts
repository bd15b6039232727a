/** The authorization code flow of OpenID Connect, with PKCE, state and nonce. It keeps no state on the member. */
import { createHmac, hash } from "node:crypto";
import { pasteMistakeOf } from "../../../base/files/paste-mistakes";
import { tokenCharactersMax } from "../../../base/limits";
import type { Issuer } from "../../../proto/gen/keelson/command_pb";
import { identityOf, type Presented } from "./identity";
import { withMissingClaims } from "./missing-claims";
import type { Provider } from "./provider";
import { ProviderError } from "./provider-client";
import { type Claims, Rejection, ScopesRefused } from "./token-text";
import { verifyToken } from "./verify";

export interface Flow {
  /** A random value that only the browser keeps. State, nonce and code verifier are derived from it. */
  readonly seed: string;
  readonly redirectUri: string;
  /** How often the provider has refused the scopes during this sign-in. */
  readonly refusals: number;
}

const derived = ({ seed, redirectUri }: Flow, purpose: "state" | "nonce" | "verifier"): string =>
  createHmac("sha256", seed).update(`${purpose} ${redirectUri}`).digest("base64url");

const listOf = (document: Claims, name: string): readonly unknown[] | undefined =>
  Array.isArray(document[name]) ? document[name] : undefined;

/**
 * The values of `scope` to try, in order. Some providers refuse a scope that they do not know. Keycloak also refuses
 * those that it advertises but has not assigned to the client.
 */
function scopeChoices({ scopes }: Issuer, document: Claims): string[] {
  if (scopes.length > 0) return [scopes.join(" ")];
  const offered = listOf(document, "scopes_supported") ?? ["email"];
  const choices = [
    ["email", "profile", "groups"],
    ["email", "profile"],
    ["email", "groups"],
    ["email"],
    ["groups"],
    [],
  ];
  return [
    ...new Set(
      choices.map((choice) => ["openid", ...choice.filter((scope) => offered.includes(scope))].join(" ")),
    ),
  ];
}

/** Where the browser signs in. Throws a {@link ProviderError}. */
export async function authorizationUrl(provider: Provider, flow: Flow): Promise<string> {
  const document = await provider.discovery();
  const url = provider.client.endpoint(document, "authorization_endpoint");
  const choices = scopeChoices(provider.issuer, document);
  const parameters = {
    response_type: "code",
    client_id: provider.issuer.clientId!,
    redirect_uri: flow.redirectUri,
    scope: choices[flow.refusals] ?? choices.at(-1)!,
    state: derived(flow, "state"),
    nonce: derived(flow, "nonce"),
    code_challenge: hash("sha256", derived(flow, "verifier"), "base64url"),
    code_challenge_method: "S256",
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  return url.href;
}

/**
 * Checks the provider's redirect, and returns who has signed in. `issuer` has the current rules. Throws a
 * {@link Rejection} or a {@link ProviderError}.
 */
export async function finishFlow(
  provider: Provider,
  issuer: Issuer,
  flow: Flow,
  query: URLSearchParams,
): Promise<Presented> {
  const [code, error, iss] = ["code", "error", "iss"].map((name) => query.get(name) ?? undefined);
  if (query.get("state") !== derived(flow, "state"))
    throw new Rejection("the sign-in was not started in this browser, or took too long");
  if (iss !== undefined && iss !== issuer.url) throw new Rejection("another issuer has responded", { iss });
  if (code === undefined) {
    const description = query.get("error_description") ?? undefined;
    const [scopes, next] =
      error === "invalid_scope" ? scopeChoices(issuer, await provider.discovery()).slice(flow.refusals) : [];
    if (next !== undefined)
      throw new ScopesRefused('the identity provider refused the default scopes; set "scopes"', { scopes });
    throw new Rejection("the identity provider refused the sign-in", { error, description, scopes });
  }

  const document = await provider.discovery();
  const { id_token: token, access_token: access } = await redeem(provider, document, flow, code);
  if (typeof token !== "string" || token.length > tokenCharactersMax)
    throw new ProviderError("its token endpoint returned no ID token of at most 16 KiB");
  const { claims } = await verifyToken(token, provider, issuer.clientId!);
  if (claims["nonce"] !== derived(flow, "nonce")) throw new Rejection("the nonce is wrong");
  if ((claims["azp"] ?? issuer.clientId) !== issuer.clientId)
    throw new Rejection("the token was issued to another client", { azp: claims["azp"] });

  const presented = { identity: identityOf(issuer, claims), claims };
  return typeof access === "string" ? withMissingClaims(presented, provider, issuer, access) : presented;
}

async function redeem(
  { issuer, client }: Provider,
  document: Claims,
  flow: Flow,
  code: string,
): Promise<Claims> {
  const url = client.endpoint(document, "token_endpoint");
  const [id, secret] = [issuer.clientId!, await client.clientSecret()];
  const form = {
    grant_type: "authorization_code",
    code,
    redirect_uri: flow.redirectUri,
    code_verifier: derived(flow, "verifier"),
  };
  if (secret === undefined) return client.json(url, { form: { ...form, client_id: id } });
  const login = Buffer.from(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`).toBase64();
  const request =
    listOf(document, "token_endpoint_auth_methods_supported")?.includes("client_secret_basic") === false
      ? { form: { ...form, client_id: id, client_secret: secret } }
      : { form, authorization: `Basic ${login}` };
  try {
    return await client.json(url, request);
  } catch (error) {
    const mistake = pasteMistakeOf(secret);
    if (mistake === undefined || !(error instanceof ProviderError)) throw error;
    if (error.status !== 401 && !error.code?.endsWith("_client")) throw error;
    throw new ProviderError(`${error.message}; the client secret ${mistake}`);
  }
}
