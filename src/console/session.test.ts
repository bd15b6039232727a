import { expect, test } from "bun:test";
import type { HttpLogins } from "../service/auth/http-logins";
import { AdminAccess } from "../transport/http/admin-access";
import { cookiesOf, type Session, Sessions } from "./session";

const origin = "https://m1:2379";

function world() {
  const now = { minutes: 0 };
  const logins = {
    enabled: true,
    root: { user: "root" },
    stampOf: () => "hash",
    loginOf: (user: string) => ({ user }),
  };
  const access = new AdminAccess("a-token-of-sixteen-characters", logins as unknown as HttpLogins);
  const sessions = new Sessions(access, "0123456789abcdef", () => now.minutes * 60_000);
  const userOf = ({ cookie }: Pick<Session, "cookie">, at = origin) =>
    sessions.callerOf(sessions.of(cookiesOf(cookie), at))?.user;
  return { now, logins, sessions, userOf };
}

test("a session ends after half an hour without a click, and after eight hours with them", () => {
  const { now, sessions, userOf } = world();
  const [idle, busy] = [sessions.ofToken(origin), sessions.ofUser(origin, "alice")];
  for (; now.minutes < 480; now.minutes += 10) {
    sessions.touch(busy);
    expect([userOf(idle), userOf(busy)]).toEqual([now.minutes < 30 ? "root" : undefined, "alice"]);
  }
  expect(userOf(busy)).toBeUndefined();
});

test("its cookie is worth nothing at another origin, under any name, or after signing out", () => {
  const { sessions, userOf } = world();
  const session = sessions.ofUser(origin, "alice");
  expect(session.cookie).toEndWith("; HttpOnly; SameSite=Strict; Secure");
  const other = "http://m1:2379";
  for (const { cookie } of [session, sessions.ofUser(other, "bob"), sessions.of(new Map(), other)]) {
    expect(userOf({ cookie: `${cookie!.split("=")[0]}=${session.id}` }, other)).toBeUndefined();
  }
  expect(userOf(session)).toBe("alice");
  sessions.end(session, origin);
  expect(userOf(session)).toBeUndefined();
});

test("a long session of the admin token does not outlast turning authentication on", () => {
  const { logins, sessions, userOf } = world();
  logins.enabled = false;
  const session = sessions.ofToken(origin);
  expect(userOf(session)).toBe("");
  logins.enabled = true;
  expect(userOf(session)).toBeUndefined();
});
