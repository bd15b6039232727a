import { describe, expect, test } from "bun:test";
import type { HttpLogins } from "../service/auth/http-logins";
import { AdminAccess } from "../transport/http/access/admin-access";
import { cookiesOf, type Session, Sessions, type SessionSharing } from "./session";

const origin = "https://m1:2379";

function world(keys: string[]) {
  const now = { minutes: 0 };
  const logins = {
    enabled: true,
    get root() {
      return { user: this.enabled ? "root" : "" };
    },
    stampOf: (): string | undefined => "hash",
    loginOf: (user: string) => ({ user }),
  };
  const signedOut = new Set<string>();
  const shared: SessionSharing = {
    keys: () => keys,
    catchUp: async () => {},
    ensureKey: async () => {},
    isSignedOut: ({ id }) => signedOut.has(id),
    signOut: async ({ id }) => signedOut.add(id).has(id),
  };
  const member = (token = "a-token-of-sixteen-characters") => {
    const access = new AdminAccess(() => token, logins as unknown as HttpLogins);
    return new Sessions(access, "0123456789abcdef", () => now.minutes * 60_000, shared);
  };
  const sessions = member();
  const userOf = ({ cookie }: Pick<Session, "cookie">, at = origin, of = sessions) =>
    of.callerOf(of.of(cookiesOf(cookie), at))?.user;
  return { now, logins, member, sessions, userOf };
}

describe.each([
  ["in memory", []],
  ["signed", ["key"]],
])("a session %s", (_name, keys) => {
  test("expires after 30 idle minutes, or after eight hours of activity", async () => {
    const { now, sessions, userOf } = world(keys);
    const idle = await sessions.ofToken(origin);
    let cookie = (await sessions.ofUser(origin, "alice")).cookie!;
    for (; now.minutes < 480; now.minutes += 10) {
      cookie = sessions.touch(sessions.of(cookiesOf(cookie), origin)) ?? cookie;
      expect([userOf(idle), userOf({ cookie })]).toEqual([now.minutes < 30 ? "root" : undefined, "alice"]);
    }
    expect(userOf({ cookie })).toBeUndefined();
  });

  test("is invalid on another origin, under any name, or after sign-out", async () => {
    const { sessions, userOf } = world(keys);
    const session = await sessions.ofUser(origin, "alice");
    expect(session.cookie).toEndWith("; HttpOnly; SameSite=Strict; Secure");
    const other = "http://m1:2379";
    for (const { cookie } of [session, await sessions.ofUser(other, "bob"), sessions.of(new Map(), other)]) {
      for (const value of [session.id, session.cookie!.split("=")[1]])
        expect(userOf({ cookie: `${cookie!.split("=")[0]}=${value}` }, other)).toBeUndefined();
    }
    expect(userOf(session)).toBe("alice");
    await sessions.end(session, origin);
    expect(userOf(session)).toBeUndefined();
  });

  test.each(["another hash", undefined])("is invalidated when the password changes to %p", async (stamp) => {
    const { logins, sessions, userOf } = world(keys);
    const session = await sessions.ofUser(origin, "alice");
    logins.stampOf = () => stamp;
    expect(userOf(session)).toBeUndefined();
  });

  test("is not prolonged by a clock that was far ahead", async () => {
    const { now, sessions, userOf } = world(keys);
    now.minutes = 10_000;
    const session = await sessions.ofUser(origin, "alice");
    now.minutes = 0;
    expect(userOf(session)).toBeUndefined();
  });

  test("is valid on another member only if it is signed", async () => {
    const { member, sessions, userOf } = world(keys);
    const session = await sessions.ofUser(origin, "alice");
    expect(userOf(session, origin, member())).toBe(keys.length > 0 ? "alice" : undefined);
    expect(userOf(await sessions.ofToken(origin), origin, member("another-admin-token"))).toBeUndefined();
  });
});

test("any change to a signed cookie invalidates it", async () => {
  const { sessions, userOf } = world(["key"]);
  const [name, value] = (await sessions.ofUser(origin, "alice")).cookie!.split(/[=;]/);
  const parts = value!.split(".");
  const changes = [
    [0, "a".repeat(24)],
    [1, "1"],
    [2, "1"],
    [3, "cm9vdA"],
    [3, ""],
    [4, "a".repeat(43)],
  ] as const;
  expect(userOf({ cookie: `${name}=${parts.join(".")}` })).toBe("alice");
  for (const [at, part] of changes)
    expect(userOf({ cookie: `${name}=${parts.with(at, part).join(".")}` })).toBeUndefined();
});

test("a long admin-token session is invalidated when authentication is enabled", async () => {
  const { logins, sessions, userOf } = world([]);
  logins.enabled = false;
  const session = await sessions.ofToken(origin);
  expect(userOf(session)).toBe("");
  logins.enabled = true;
  expect(userOf(session)).toBeUndefined();
});

test("without authentication, the session of an open page ends when the admin token is replaced", async () => {
  const token = { value: "a-token-of-sixteen-characters" };
  const sessions = new Sessions(
    new AdminAccess(() => token.value),
    "0123456789abcdef",
    () => 0,
    {} as SessionSharing,
  );
  const { cookie } = await sessions.ofToken("http://a");
  const session = sessions.of(cookiesOf(cookie), "http://a");
  expect(sessions.callerOf(session)?.kind).toBe("admin");
  token.value = "another-token-of-that-length";
  expect(sessions.callerOf(session)).toBeUndefined();
});
