/** Verifies a JWT with `jose`. Loaded on first use, so that a member without issuers does not load the library. */
import type { JWK } from "jose";
import { jwtVerify } from "jose/jwt/verify";
import type { Provider } from "./provider";
import { type Claims, partOf, Rejection } from "./token-text";

const algorithms = ["RS", "PS", "ES"]
  .flatMap((family) => ["256", "384", "512"].map((bits) => family + bits))
  .concat("EdDSA", "Ed25519");
/** The provider's clock may be this far ahead. There is no such tolerance for the expiry. */
const clockToleranceSeconds = 60;

export interface Verified {
  readonly claims: Claims;
  /** The signing key, as {@link Provider.hasKey} expects it. */
  readonly key: string;
  readonly untilMs: number;
}

/** Only the provider's keys are used: `jku`, `jwk` and `x5u` in the token are ignored. Throws a {@link Rejection}. */
export async function verifyToken(
  token: string,
  provider: Provider,
  audience: string,
  isRetry = false,
): Promise<Verified> {
  const { alg, kid } = partOf(token, 0) ?? {};
  if (typeof alg !== "string" || !algorithms.includes(alg))
    throw new Rejection("the signature algorithm is not allowed", { alg });
  const keys = await provider.keysFor(kid, isRetry);
  if (keys.length === 0) throw new Rejection("the key id is unknown", { kid });
  const options = {
    algorithms,
    audience,
    issuer: provider.issuer.url,
    clockTolerance: clockToleranceSeconds,
  };
  for (const [key, jwk] of keys) {
    try {
      const { payload } = await jwtVerify(token, jwk as JWK, { ...options, requiredClaims: ["exp"] });
      const untilMs = payload.exp! * 1_000;
      if (Date.now() >= untilMs) throw expired(payload);
      return { claims: payload, key, untilMs };
    } catch (error) {
      if (error instanceof Rejection) throw error;
      // Claims are checked after the signature. Any other error means that this key did not sign the token.
      const { code, claim, payload } = error as { code?: string; claim?: string; payload: Claims };
      if (code === "ERR_JWT_EXPIRED") throw expired(payload);
      if (claim !== undefined)
        throw new Rejection(`the claim ${claim} is missing or invalid`, { [claim]: payload[claim] });
    }
  }
  // Without key ids, a failed signature is the only sign that the provider has replaced its key.
  if (!isRetry && keys.every(([, jwk]) => kid === undefined || jwk["kid"] !== kid))
    return verifyToken(token, provider, audience, true);
  throw new Rejection("the signature is invalid", { kid });
}

const expired = ({ sub, exp }: Claims): Rejection => new Rejection("the token has expired", { sub, exp });
