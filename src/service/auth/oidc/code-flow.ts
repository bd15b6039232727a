/** The authorization code flow of OpenID Connect, with PKCE, state and nonce. It keeps no state on the member. */
import { createHmac, hash } from "node:crypto";
import { type Identity, identityOf } from "./identity";
import type { Provider } from "./provider";
import { ProviderError } from "./provider-client";
import { type Claims, Rejection, tokenCharactersMax } from "./token-text";
import { verifyToken } from "./verify";

export interface Flow {
  /** A random value that only the browser keeps. State, nonce and code verifier are derived from it. */
  readonly seed: string;
  readonly redirectUri: string;
}

const derived = ({ seed, redirectUri }: Flow, purpose: "state" | "nonce" | "verifier"): string =>
  createHmac("sha256", seed).update(`${purpose} ${redirectUri}`).digest("base64url");

const listOf = (document: Claims, name: string): readonly unknown[] | undefined =>
  Array.isArray(document[name]) ? document[name] : undefined;

/** Where the browser signs in. Throws a {@link ProviderError}. */
export async function authorizationUrl(provider: Provider, flow: Flow): Promise<string> {
  const document = await provider.discovery();
  const url = provider.client.endpoint(document, "authorization_endpoint");
  // Some providers refuse a scope that they do not know.
  const offered = listOf(document, "scopes_supported") ?? ["email"];
  const parameters = {
    response_type: "code",
    client_id: provider.issuer.clientId!,
    redirect_uri: flow.redirectUri,
    scope: ["openid", ...["email", "profile", "groups"].filter((scope) => offered.includes(scope))].join(" "),
    state: derived(flow, "state"),
    nonce: derived(flow, "nonce"),
    code_challenge: hash("sha256", derived(flow, "verifier"), "base64url"),
    code_challenge_method: "S256",
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  return url.href;
}

/** Checks the provider's redirect, and returns who has signed in. Throws a {@link Rejection} or a {@link ProviderError}. */
export async function finishFlow(provider: Provider, flow: Flow, query: URLSearchParams): Promise<Identity> {
  const { issuer, client } = provider;
  const [code, error, iss] = ["code", "error", "iss"].map((name) => query.get(name) ?? undefined);
  if (query.get("state") !== derived(flow, "state"))
    throw new Rejection("the sign-in was not started in this browser, or took too long");
  if (iss !== undefined && iss !== issuer.url) throw new Rejection("another issuer has responded", { iss });
  if (code === undefined) {
    const description = query.get("error_description") ?? undefined;
    throw new Rejection("the identity provider refused the sign-in", { error, description });
  }

  const document = await provider.discovery();
  const { id_token: token, access_token: access } = await redeem(provider, document, flow, code);
  if (typeof token !== "string" || token.length > tokenCharactersMax)
    throw new ProviderError("its token endpoint returned no ID token of at most 16 KiB");
  const { claims } = await verifyToken(token, provider, issuer.clientId!);
  if (claims["nonce"] !== derived(flow, "nonce")) throw new Rejection("the nonce is wrong");
  if ((claims["azp"] ?? issuer.clientId) !== issuer.clientId)
    throw new Rejection("the token was issued to another client", { azp: claims["azp"] });

  // Many providers leave the email address and the groups out of the ID token.
  const own = identityOf(issuer, claims);
  const isComplete = own.email !== undefined && (issuer.groupsClaim ?? "groups") in claims;
  if (isComplete || document["userinfo_endpoint"] === undefined || typeof access !== "string") return own;
  const url = client.endpoint(document, "userinfo_endpoint");
  const other = identityOf(issuer, await client.json(url, { authorization: `Bearer ${access}` }));
  if (other.sub !== own.sub) throw new Rejection("the user information belongs to another subject");
  return { ...other, ...own, groups: own.groups.length > 0 ? own.groups : other.groups };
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
  if (listOf(document, "token_endpoint_auth_methods_supported")?.includes("client_secret_basic") === false)
    return client.json(url, { form: { ...form, client_id: id, client_secret: secret } });
  const login = Buffer.from(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`).toBase64();
  return client.json(url, { form, authorization: `Basic ${login}` });
}
