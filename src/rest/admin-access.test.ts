import { describe, expect, test } from "bun:test";
import { AdminAccess, tokenOf } from "../transport/http/access/admin-access";
import { Problem } from "../api/http/problem";

/** Returns the status with which a caller is refused, or 200 if it is accepted. */
function statusOf(
  access: AdminAccess,
  address: string | undefined,
  headers: Record<string, string> = {},
  httpVersion = "1.1",
): number {
  try {
    access.callerOf({ remoteAddress: address, httpVersion, headers });
    return 200;
  } catch (error) {
    return (error as Problem).status;
  }
}

describe("without a token", () => {
  test("local callers are accepted, and remote ones are rejected", () => {
    const access = new AdminAccess(() => undefined);
    for (const address of ["127.0.0.1", "127.8.9.10", "::1", "::ffff:127.0.0.1", undefined]) {
      expect([address, statusOf(access, address)]).toEqual([address, 200]);
    }
    for (const address of ["10.0.0.1", "::2", "::ffff:10.0.0.1", "127.0.0.1.evil", "128.0.0.1", "fe80::1"]) {
      expect([address, statusOf(access, address)]).toEqual([address, 403]);
    }
  });

  test("a forwarded request is treated as remote, whichever proxy forwarded it", () => {
    const access = new AdminAccess(() => undefined);
    for (const name of ["forwarded", "x-forwarded-for", "x-real-ip", "via", "cf-connecting-ip"]) {
      expect([name, statusOf(access, "127.0.0.1", { [name]: "" })]).toEqual([name, 403]);
    }
  });

  test("only HTTP/1.0 combined with Connection: close indicates a proxy", () => {
    const access = new AdminAccess(() => undefined);
    for (const connection of ["close", "Close", "x, close"]) {
      expect(statusOf(access, "127.0.0.1", { connection }, "1.0")).toBe(403);
    }
    expect(statusOf(access, "127.0.0.1", { connection: "close" }, "1.1")).toBe(200);
    expect(statusOf(access, "127.0.0.1", { connection: "keep-alive" }, "1.0")).toBe(200);
    expect(statusOf(access, "127.0.0.1", {}, "1.0")).toBe(200);
  });
});

describe("with a token", () => {
  const token = "a-token-of-some-length";

  test("only callers with the token are accepted, from any address", () => {
    const access = new AdminAccess(() => token);
    expect(statusOf(access, "10.0.0.1", { authorization: `Bearer ${token}` })).toBe(200);
    expect(
      statusOf(access, "10.0.0.1", { authorization: `bearer  ${token}`, "x-forwarded-for": "1.2.3.4" }),
    ).toBe(200);
    expect(statusOf(access, "127.0.0.1")).toBe(401);
    for (const wrong of [
      "",
      token,
      `Basic ${token}`,
      `Bearer ${token}x`,
      `Bearer ${token.slice(1)}`,
      "Bearer",
      "Bearer ",
    ]) {
      expect([wrong, statusOf(access, "127.0.0.1", { authorization: wrong })]).toEqual([wrong, 401]);
    }
  });

  test("guessing is throttled", () => {
    const access = new AdminAccess(() => token);
    const statuses = Array.from({ length: 20 }, (_, at) =>
      statusOf(access, "10.0.0.1", { authorization: `Bearer guess-${at}` }),
    );
    expect(statuses.filter((status) => status === 401)).toHaveLength(10);
    expect(statuses.at(-1)).toBe(429);
    expect(statusOf(access, "10.0.0.1", { authorization: `Bearer ${token}` })).toBe(200);
  });

  test("a token must be well-formed and long enough to resist guessing", () => {
    const file = (text: string): Buffer => Buffer.from(text);
    expect(tokenOf(file(`${token}\n`))).toBe(token);
    for (const [text, cause] of [
      ["", "found only 0"],
      ["short", "found only 5"],
      ["with a space in its middle", '" "'],
      ["two\nlines-of-a-token-file", "several lines"],
      ["\u00fcmlaut-in-a-long-token", '"\u00fc"'],
    ] as const) {
      expect(() => tokenOf(file(text))).toThrow("admin token");
      expect(() => tokenOf(file(text))).toThrow(cause);
    }
  });

  test("the token is the same however its file was saved", () => {
    for (const text of [`\ufeff${token}\r\n`, `\n${token}\n\n`, `# For scripts\n${token}\n`]) {
      expect(tokenOf(Buffer.from(text))).toBe(token);
      expect(tokenOf(Buffer.from(text, "utf16le"))).toBe(token);
    }
    expect(() => tokenOf(Buffer.alloc(40))).toThrow("only zero bytes");
  });
});
