/** Verifies a JWT with `jose`. Loaded on first use, so that a member without issuers does not load the library. */
import type { JWK, JWTVerifyOptions } from "jose";
import { jwtVerify } from "jose/jwt/verify";
import type { Provider } from "./provider";
import { algorithms } from "./signing-keys";
import { type Claims, issuerNames, otherPurposeOf, partOf, Rejection } from "./token-text";

/** The provider's clock may be this far ahead. There is no such tolerance for the expiry. */
const clockToleranceSeconds = 60;

export interface Verified {
  readonly claims: Claims;
  /** The signing key, as {@link Provider.hasKey} expects it. */
  readonly key: string;
  readonly untilMs: number;
}

type Signer = Pick<Provider, "issuer" | "keysFor">;

/** Verifies an ID token or an access token. Throws a {@link Rejection}. */
export async function verifyToken(token: string, provider: Signer, audience: string): Promise<Verified> {
  const expected = { audience, issuer: issuerNames(provider.issuer.url), requiredClaims: ["exp"] };
  const { claims, key } = await verifySigned(token, provider, expected);
  const untilMs = (claims["exp"] as number) * 1_000;
  if (Date.now() >= untilMs) throw expired(claims);
  const type = otherPurposeOf(partOf(token, 0)!, claims);
  if (type !== undefined) throw new Rejection("the token is not an ID token or an access token", { type });
  return { claims, key, untilMs };
}

/** Only the provider's keys are used: `jku`, `jwk` and `x5u` in the token are ignored. Throws a {@link Rejection}. */
export async function verifySigned(
  token: string,
  provider: Signer,
  expected: JWTVerifyOptions = {},
  isRetry = false,
): Promise<Omit<Verified, "untilMs">> {
  const { alg, kid } = partOf(token, 0) ?? {};
  if (typeof alg !== "string" || !algorithms.includes(alg))
    throw new Rejection("the signature algorithm is not allowed", { alg });
  const keys = await provider.keysFor(kid, isRetry);
  if (keys.length === 0) throw new Rejection("the key id is unknown", { kid });
  const options = { ...expected, algorithms, clockTolerance: clockToleranceSeconds };
  for (const [key, jwk] of keys) {
    try {
      return { claims: (await jwtVerify(token, jwk as JWK, options)).payload, key };
    } catch (error) {
      // Claims are checked after the signature. Any other error means that this key did not sign the token.
      const { code, claim, payload } = error as { code?: string; claim?: CheckedClaim; payload: Claims };
      if (code === "ERR_JWT_EXPIRED") throw expired(payload);
      if (claim !== undefined)
        throw new Rejection(`the claim ${claim} is missing or invalid`, { [claim]: payload[claim] });
    }
  }
  // Without key ids, a failed signature is the only sign that the provider has replaced its key.
  if (!isRetry && keys.every(([, jwk]) => kid === undefined || jwk["kid"] !== kid))
    return verifySigned(token, provider, expected, true);
  throw new Rejection("the signature is invalid", { kid });
}

type CheckedClaim = "iss" | "aud" | "sub" | "exp" | "nbf" | "iat";
const expired = ({ sub, exp }: Claims): Rejection => new Rejection("the token has expired", { sub, exp });
