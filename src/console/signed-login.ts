/** A login that is stored in its cookie and signed, so that every member with the key can verify it. */
import { createHmac } from "node:crypto";
import { sameText } from "../base/crypto/same-text";
import { attempt } from "../base/attempt";
import { type Identity, parseIdentity } from "../service/auth/oidc/identity";
import type { SessionIdentity } from "../service/auth/shared-sessions";

export interface SignedLogin extends SessionIdentity {
  readonly origin: string;
  /** Present after a sign-in with an identity provider. */
  readonly identity?: Identity | undefined;
  readonly usedAtMs: number;
  readonly signature: string;
}

type Claims = Omit<SignedLogin, "signature">;

const cookiePattern = /^([\w-]{24})\.(\d{1,15})\.(\d{1,15})\.([\w-]*)\.([\w-]{43})(?:\.([\w-]+))?$/;
/** Browsers drop cookies above 4 KiB. */
export const userBytesMax = 2_048;

/** `stamp` stands for the password or admin token. It is signed but not sent, so a change invalidates the cookie. */
export function signLogin(claims: Claims, key: string, stamp: string): SignedLogin {
  const { id, origin, user = null, beganAtMs, usedAtMs, identity } = claims;
  const text = JSON.stringify([
    id,
    origin,
    user,
    beganAtMs,
    usedAtMs,
    stamp,
    ...(identity ? [identity] : []),
  ]);
  return { ...claims, signature: createHmac("sha256", key).update(text).digest("base64url") };
}

export function isSignedWith(login: SignedLogin, key: string, stamp: string): boolean {
  return sameText(login.signature, signLogin(login, key, stamp).signature);
}

export function cookieValueOf({
  id,
  user = "",
  beganAtMs,
  usedAtMs,
  signature,
  identity,
}: SignedLogin): string {
  const encoded = (text: string): string => Buffer.from(text).toString("base64url");
  return [
    id,
    beganAtMs,
    usedAtMs,
    encoded(user),
    signature,
    ...(identity ? [encoded(JSON.stringify(identity))] : []),
  ].join(".");
}

/** Parses a cookie without verifying it. */
export function parseLogin(value: string | undefined, origin: string): SignedLogin | undefined {
  const [, id, began, used, name = "", signature = "", json] = cookiePattern.exec(value ?? "") ?? [];
  if (id === undefined) return undefined;
  const user = name === "" ? undefined : Buffer.from(name, "base64url").toString();
  const login = { id, origin, user, beganAtMs: Number(began), usedAtMs: Number(used), signature };
  if (json === undefined) return login;
  return attempt(() => ({ ...login, identity: parseIdentity(Buffer.from(json, "base64url").toString()) }));
}
