/**
 * Browser sessions. A session is a random id in a cookie, and forms are only valid for the session that
 * requested them.
 *
 * With authentication off, a signature in the cookie proves that the admin token was entered. The server
 * stores nothing, so such a session is valid on every member with the same token.
 *
 * With authentication on, the login is signed with a replicated key (`signed-login.ts`), and valid on every member.
 * Until the cluster has such a key, the member keeps logins in memory. Either cookie is valid only for the console at the
 * same origin, and signing out also invalidates copies of it.
 */
import { createHmac, hash, randomBytes } from "node:crypto";
import type { TLSSocket } from "node:tls";
import { sameText } from "../base/crypto/same-text";
import { admin, type Caller } from "../api/caller";
import type { Identity } from "../service/auth/oidc/identity";
import { remember } from "../service/auth/remember";
import { loginMs, type SharedSessions } from "../service/auth/shared-sessions";
import type { AdminAccess } from "../transport/http/access/admin-access";
import type { NodeRequest } from "../transport/http/node-request";
import {
  cookieValueOf,
  isSignedWith,
  parseLogin,
  type SignedLogin,
  signLogin,
  userBytesMax,
} from "./signed-login";

const idBytes = 18;
const idPattern = /^[\w-]{24}$/;
const sessionSeconds = 12 * 3_600;
/** A login ends after this long without a click, and after `loginMs` in any case. */
const idleMs = 30 * 60_000;
/** A signed login gets a new cookie at most this often. */
const renewMs = 10_000;
/** Above this size, a session keeps only the group that has matched a rule, so that its cookie stays small. */
const groupsBytesMax = 1_024;
const loginsMax = 10_000;
/** The limit of sessions per user, so that one user cannot evict those of others. */
const loginsOfUserMax = 100;

export interface Session {
  readonly id: string;
  /** The cookie's unverified proof that the admin token was entered. Used only while authentication is off. */
  readonly proof?: { readonly expires: string; readonly signature: string };
  /** The CSRF token that every form of this session contains. */
  readonly formToken: string;
  /** The Set-Cookie header that starts the session. Absent when the browser already has it. */
  readonly cookie?: string;
  /** Present if the login is stored in the cookie. */
  readonly signed?: SignedLogin;
}

interface Login {
  readonly origin: string;
  /** Undefined for the holder of the admin token. */
  readonly user: string | undefined;
  readonly identity?: Identity | undefined;
  /** A fingerprint of the user's password at login. The session ends when the password changes. */
  readonly stamp: string | undefined;
  readonly beganAtMs: number;
  usedAtMs: number;
  isSignedOut?: true;
}

/** The URL that the browser uses, such as http://127.0.0.1:2379. */
export function originOf(node: NodeRequest): string {
  const encrypted = (node.message.socket as Partial<TLSSocket>).encrypted === true;
  return `${encrypted ? "https" : "http"}://${node.header("host") ?? "127.0.0.1:2379"}`;
}

function formTokenOf(id: string): string {
  return createHmac("sha256", id).update("form").digest("base64url").slice(0, 32);
}

/**
 * Parses the cookies of a request. If a name is repeated, the first one counts, because it has the more
 * specific path.
 */
export function cookiesOf(header: string | undefined): ReadonlyMap<string, string> {
  const cookies = new Map<string, string>();
  for (const part of (header ?? "").split(";")) {
    const equals = part.indexOf("=");
    if (equals === -1) continue;
    const name = part.slice(0, equals).trim();
    if (!cookies.has(name)) cookies.set(name, part.slice(equals + 1).trim());
  }
  return cookies;
}

export type SessionSharing = Pick<
  SharedSessions,
  "keys" | "catchUp" | "ensureKey" | "isSignedOut" | "signOut"
>;

export class Sessions {
  readonly #access: AdminAccess;
  readonly #name: string;
  readonly #wallMs: () => number;
  readonly #shared: SessionSharing;
  readonly #logins = new Map<string, Login>();

  /** The cookie's name contains the cluster id, because clusters on the same host receive each other's cookies. */
  constructor(access: AdminAccess, clusterId: string, wallMs: () => number, shared: SessionSharing) {
    this.#access = access;
    this.#shared = shared;
    this.#name = `keelson-${clusterId.slice(0, 8)}`;
    this.#wallMs = wallMs;
  }

  /** Await this before {@link of}: another member may just have started or ended the session. */
  async settle(cookies: ReadonlyMap<string, string>, origin: string): Promise<void> {
    if (parseLogin(cookies.get(this.#loginName(origin)), origin) !== undefined) await this.#shared.catchUp();
  }

  /** The session of a request. Creates a new one if the request has none. */
  of(cookies: ReadonlyMap<string, string>, origin: string): Session {
    const loginId = cookies.get(this.#loginName(origin)) ?? "";
    if (this.#loginOf(loginId)?.origin === origin) return sessionOf(loginId);
    const signed = parseLogin(loginId, origin);
    if (signed !== undefined && this.#isValid(signed)) return { ...sessionOf(signed.id), signed };
    const [id = "", expires = "", signature = ""] = (cookies.get(this.#name) ?? "").split(".");
    if (!idPattern.test(id) || this.#logins.has(id)) return fresh(this.#name, origin);
    return { ...sessionOf(id), proof: { expires, signature } };
  }

  /** Who has signed in. Undefined if nobody has, or the session has ended. */
  callerOf({ id, proof, signed }: Session): Caller | undefined {
    const { logins, needsUser, needsToken } = this.#access;
    if (!needsUser) {
      // Verified at each use, because the token may be replaced while a page is open.
      const isCurrent = needsToken && proof !== undefined && Number(proof.expires) * 1_000 > this.#wallMs();
      const isProven = isCurrent && sameText(proof.signature, this.#sign(id, proof.expires));
      return isProven ? (logins?.root ?? admin) : undefined;
    }
    const login = signed !== undefined && this.#isValid(signed) ? signed : this.#loginOf(id);
    if (login === undefined) return undefined;
    const { user, identity, beganAtMs } = login;
    if (user === undefined) return logins!.root;
    if (identity === undefined) return logins!.loginOf(user);
    return logins!.issuers?.loginOf(user, { identity, untilMs: beganAtMs + loginMs });
  }

  /** Returns a function that tells whether the user has signed out since. Undefined if nobody is signed in. */
  signOutCheck({ id, signed }: Session): (() => boolean) | undefined {
    if (signed !== undefined) return () => this.#shared.isSignedOut(signed);
    const login = this.#logins.get(id);
    return login && (() => login.isSignedOut === true);
  }

  /**
   * Resets the idle timeout. Call it for user actions, not for automatic page updates. Returns the Set-Cookie header, if
   * the browser needs a new cookie for that.
   */
  touch({ id, signed }: Session): string | undefined {
    const usedAtMs = Math.floor(this.#wallMs());
    const login = this.#loginOf(id);
    if (login !== undefined) login.usedAtMs = usedAtMs;
    if (signed === undefined || Math.abs(usedAtMs - signed.usedAtMs) < renewMs || !this.#isValid(signed))
      return undefined;
    return this.#signed({ ...signed, usedAtMs }, this.#stampOf(signed.user, signed.identity))?.cookie;
  }

  /** Starts a session after the admin token was entered. It gets a new id, to prevent session fixation. */
  async ofToken(origin: string): Promise<Session> {
    if (this.#access.needsUser) return this.#begin(origin, undefined, this.#stampOf(undefined));
    const { id } = fresh(this.#name, origin);
    const expires = String(Math.floor(this.#wallMs() / 1_000) + sessionSeconds);
    const signature = this.#sign(id, expires);
    const cookie = cookieOf(this.#name, `${id}.${expires}.${signature}`, origin);
    return { ...sessionOf(id), proof: { expires, signature }, cookie };
  }

  /** Starts a session for a user whose password was verified. */
  ofUser(origin: string, user: string, stamp = this.#stampOf(user)): Promise<Session> {
    return this.#begin(origin, user, stamp);
  }

  /** Starts a session for someone whom an identity provider has authenticated. It ends when no rule makes them `user`. */
  ofIdentity(origin: string, user: string, identity: Identity): Promise<Session> {
    const isLarge = Buffer.byteLength(JSON.stringify(identity.groups)) > groupsBytesMax;
    const kept = isLarge ? this.#access.logins!.issuers!.reduced(identity) : identity;
    return this.#begin(origin, user, this.#stampOf(user, kept), kept);
  }

  /**
   * Ends a session. `cookie` is the Set-Cookie header that deletes its cookie. `isPending` means that the other members
   * do not know yet.
   */
  async end({ id, signed }: Session, origin: string): Promise<{ cookie: string; isPending: boolean }> {
    const login = this.#logins.get(id);
    if (login !== undefined) login.isSignedOut = true;
    const name = signed !== undefined || this.#logins.delete(id) ? this.#loginName(origin) : this.#name;
    const isPending = signed !== undefined && !(await this.#shared.signOut(signed));
    return { cookie: `${cookieOf(name, "", origin)}; Max-Age=0`, isPending };
  }

  async #begin(
    origin: string,
    user: string | undefined,
    stamp: string | undefined,
    identity?: Identity,
  ): Promise<Session> {
    await this.#shared.ensureKey();
    const session = fresh(this.#loginName(origin), origin);
    const nowMs = Math.floor(this.#wallMs());
    const login = { origin, user, identity, beganAtMs: nowMs, usedAtMs: nowMs };
    const signed = this.#signed({ ...login, id: session.id }, stamp);
    if (signed !== undefined) return signed;
    const own = [...this.#logins].filter(([, other]) => other.user === user);
    if (own.length >= loginsOfUserMax) this.#logins.delete(own[0]![0]);
    remember(this.#logins, loginsMax, session.id, { ...login, stamp });
    return session;
  }

  /** Undefined if such a cookie would not work, for example because there is no key yet. */
  #signed(claims: Omit<SignedLogin, "signature">, stamp: string | undefined): Session | undefined {
    const [key] = this.#shared.keys();
    if (key === undefined || stamp === undefined || this.#shared.isSignedOut(claims)) return undefined;
    if (Buffer.byteLength((claims.user ?? "") + (JSON.stringify(claims.identity) ?? "")) > userBytesMax)
      return undefined;
    const signed = signLogin(claims, key, stamp);
    const cookie = cookieOf(this.#loginName(claims.origin), cookieValueOf(signed), claims.origin);
    return { ...sessionOf(claims.id), signed, cookie };
  }

  #isValid(login: SignedLogin): boolean {
    const stamp = this.#stampOf(login.user, login.identity);
    if (stamp === undefined || !this.#isCurrent(login)) return false;
    return (
      this.#shared.keys().some((key) => isSignedWith(login, key, stamp)) && !this.#shared.isSignedOut(login)
    );
  }

  /** Times in the future count too, so that a clock that was far ahead does not prolong a session. */
  #isCurrent({ beganAtMs, usedAtMs }: Pick<Login, "beganAtMs" | "usedAtMs">): boolean {
    const nowMs = this.#wallMs();
    const isInTime = Math.abs(nowMs - usedAtMs) < idleMs && Math.abs(nowMs - beganAtMs) < loginMs;
    return isInTime && this.#access.needsUser;
  }

  /**
   * A fingerprint of the user's password and the identity's issuer, or of the admin token. Undefined if there is no such
   * user, rule or token.
   */
  #stampOf(user: string | undefined, identity?: Identity): string | undefined {
    const access = this.#access;
    if (user !== undefined) {
      const stamp = access.logins?.stampOf(user);
      if (stamp === undefined || identity === undefined) return stamp;
      const ofIssuer = access.logins!.issuers?.stampOf(user, identity);
      return ofIssuer && ofIssuer + stamp;
    }
    return access.needsToken ? access.signingKey("console login").toHex() : undefined;
  }

  #loginOf(id: string): Login | undefined {
    const login = this.#logins.get(id);
    if (login === undefined) return undefined;
    if (
      this.#isCurrent(login) &&
      login.stamp !== undefined &&
      this.#stampOf(login.user, login.identity) === login.stamp
    )
      return login;
    this.#logins.delete(id);
    return undefined;
  }

  /** The name of the login cookie. It depends on the origin, because browsers share cookies across a host's ports. */
  #loginName(origin: string): string {
    return `${this.#name}-${hash("sha256", origin).slice(0, 8)}`;
  }

  #sign(id: string, expires: string): string {
    const key = this.#access.signingKey("console session");
    return createHmac("sha256", key).update(`${id}.${expires}`).digest("base64url");
  }
}

function sessionOf(id: string): Session {
  return { id, formToken: formTokenOf(id) };
}

function fresh(name: string, origin: string): Session {
  const id = randomBytes(idBytes).toString("base64url");
  return { ...sessionOf(id), cookie: cookieOf(name, id, origin) };
}

function cookieOf(name: string, value: string, origin: string): string {
  return `${name}=${value}; Path=/ui; HttpOnly; SameSite=Strict${origin.startsWith("https:") ? "; Secure" : ""}`;
}

/** The CSRF check: whether `given` is this session's form token. */
export function isFormOf(session: Session, given: string | undefined): boolean {
  return given !== undefined && session.cookie === undefined && sameText(given, session.formToken);
}
