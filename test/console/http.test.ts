/** What the console answers over plain HTTP: headers, sessions, forms, assets. No browser is needed for it. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { assetPaths, pictures } from "../../src/console/assets";
import { actions, pages } from "../../src/console/pages";
import { at, RestHarness } from "../rest/harness";
import { scratchDir } from "../tools/server";

const token = "a-token-of-more-than-sixteen-characters";
let open: RestHarness;
let closed: RestHarness;

beforeAll(async () => {
  const file = join(scratchDir("console"), "token");
  writeFileSync(file, `${token}\n`);
  open = await RestHarness.start();
  closed = await RestHarness.start([`--admin-token-file=${file}`]);
});
afterAll(async () => {
  await Promise.all([open.stop(), closed.stop()]);
});

interface Visit {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  readonly cookie: string;
  readonly formToken: string;
}

async function visit(url: string, init: RequestInit = {}): Promise<Visit> {
  const answer = await fetch(url, { redirect: "manual", ...init });
  const text = await answer.text();
  return {
    status: answer.status,
    headers: answer.headers,
    text,
    cookie: /^[^;]+/.exec(answer.headers.get("set-cookie") ?? "")?.[0] ?? "",
    formToken: /name="form-token" value="([^"]+)"/.exec(text)?.[1] ?? "",
  };
}

function posted(fields: Readonly<Record<string, string>>, headers: Record<string, string> = {}): RequestInit {
  return { method: "POST", body: new URLSearchParams(fields), headers };
}

test("the root URL redirects browsers to the console, but not other clients", async () => {
  const browser = await visit(`${open.url}/`, { headers: { accept: "text/html,*/*" } });
  expect([browser.status, browser.headers.get("location")]).toEqual([303, "/ui/"]);
  const { status, text } = await visit(`${open.url}/`);
  expect([status, text]).toEqual([200, expect.stringMatching(/^Keelson \d.*key-value store/)]);
  const urls: string[] = text.match(/http:\S+/g)!;
  expect(urls).toEqual(["/ui/", "/api/v1/kv/KEY", "/docs", "/readyz"].map((path) => open.url + path));
  expect((await visit(`${open.url}/ui`)).headers.get("location")).toBe("/ui/");
});

test("pages forbid foreign content, inline code, framing and caching", async () => {
  for (const path of ["/ui/", "/ui/members", "/ui/metrics", "/ui/help", "/ui/nothing-here"]) {
    const { headers, text } = await visit(open.url + path);
    expect(headers.get("content-security-policy")).toBe(
      "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; " +
        "connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    );
    expect(headers.get("x-content-type-options")).toBe("nosniff");
    expect(headers.get("referrer-policy")).toBe("same-origin");
    expect(headers.get("cache-control")).toBe("no-store");
    expect(headers.get("set-cookie")).toMatch(/; Path=\/ui; HttpOnly; SameSite=Strict$/);
    expect(text).not.toMatch(/<script(?![^>]* src=)|<style| style=| on[a-z]+=/);
    expect(text).toStartWith("<!doctype html>");
  }
});

test("an unknown URL gets a not-found page", async () => {
  const { status, text } = await visit(`${open.url}/ui/members/0000000000000001`);
  expect(status).toBe(404);
  expect(text).toContain("Member 0000000000000001 is not in this cluster.");
  expect((await visit(`${open.url}/ui/kit`)).status).toBe(404);
  expect((await visit(`${open.url}/ui/keys%00`)).status).toBe(404);
  expect((await visit(`${open.url}/ui/?x=%zz`)).status).toBe(400);
});

describe("assets", () => {
  test("stay within the budget", async () => {
    const sentBytes = async (paths: readonly string[]): Promise<number> => {
      const options = { headers: { "accept-encoding": "gzip" }, decompress: false };
      const bodies = await Promise.all(
        paths.map(async (path) => (await fetch(open.url + path, options)).bytes()),
      );
      return bodies.reduce((sum, { length }) => sum + length, 0);
    };
    const { font, monoFont, ...texts } = assetPaths;
    const gzipBytes = await sentBytes(Object.values(texts));
    expect(gzipBytes).toBeLessThanOrEqual(100 * 1024);
    expect(await sentBytes([font, monoFont])).toBeLessThanOrEqual(60 * 1024);
    expect(await sentBytes(Array.from(pictures.values(), ({ src }) => src))).toBeLessThanOrEqual(150 * 1024);
    expect(gzipBytes).toBeGreaterThan(10_000);
  });

  test("are cached indefinitely under versioned names, and are sent compressed", async () => {
    for (const path of Object.values(assetPaths)) {
      for (const encoding of ["br", "gzip", "identity"]) {
        const answer = await fetch(open.url + path, { headers: { "accept-encoding": encoding } });
        expect(answer.status).toBe(200);
        expect(answer.headers.get("cache-control")).toBe("public, max-age=31536000, immutable");
        const fontsAreCompressed = path.endsWith(".woff2");
        expect(answer.headers.get("content-encoding")).toBe(
          encoding === "identity" || fontsAreCompressed ? null : encoding,
        );
        expect((await answer.bytes()).length).toBeGreaterThan(100);
      }
    }
    expect((await visit(`${open.url}/ui/assets/console-0000000000.css`)).status).toBe(404);
  });
});

describe("forms", () => {
  test("are accepted only from the session that they were issued for", async () => {
    const page = await visit(`${open.url}/ui/`);
    const fields = { theme: "dark", to: "/ui/members" };
    const url = `${open.url}/ui/theme`;
    const right = await visit(
      url,
      posted({ ...fields, "form-token": page.formToken }, { cookie: page.cookie }),
    );
    expect([right.status, right.headers.get("location")]).toEqual([303, "/ui/members"]);
    expect(right.headers.get("set-cookie")).toStartWith("keelson-theme=dark;");
    const other = await visit(`${open.url}/ui/`);
    for (const [sent, cookie] of [
      [{ ...fields }, page.cookie],
      [{ ...fields, "form-token": other.formToken }, page.cookie],
      [{ ...fields, "form-token": page.formToken }, ""],
    ] as const) {
      const refused = await visit(url, posted(sent, cookie === "" ? {} : { cookie }));
      expect(refused.status).toBe(403);
      expect(refused.text).toContain("does not belong to the current session");
    }
  });

  test("from other sites are rejected, whatever they contain", async () => {
    const page = await visit(`${open.url}/ui/`);
    const fields = { theme: "dark", "form-token": page.formToken };
    for (const headers of [
      { origin: "https://evil.example" },
      { origin: "null" },
      { "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate", "sec-fetch-dest": "document" },
      { "sec-fetch-site": "same-site" },
    ]) {
      const refused = await visit(
        `${open.url}/ui/theme`,
        posted(fields, { cookie: page.cookie, ...(headers as Record<string, string>) }),
      );
      expect(refused.status).toBe(403);
    }
  });

  test("never redirect outside the console", async () => {
    const page = await visit(`${open.url}/ui/`);
    for (const to of ["https://evil.example/", "//evil.example", "/ui/\\evil", "/ui/a\nb", "/metrics"]) {
      const fields = { theme: "dark", to, "form-token": page.formToken };
      const answer = await visit(`${open.url}/ui/theme`, posted(fields, { cookie: page.cookie }));
      expect(answer.headers.get("location")).toBe("/ui/");
    }
  });

  test("no action can be reached by GET, and no GET writes", async () => {
    const status = async (): Promise<Record<string, string>> =>
      (await (await fetch(`${open.url}/api/v1/status`)).json()) as Record<string, string>;
    // Within its first seconds a member writes on its own account.
    let before = await status();
    for (let earlier = ""; before["raftIndex"] !== earlier; before = await status()) {
      earlier = before["raftIndex"]!;
      await Bun.sleep(1_500);
    }
    const members = await (await fetch(`${open.url}/api/v1/members`)).json();
    const id = (members as { members: { id: string }[] }).members[0]!.id;
    for (const { path } of [...pages, ...actions]) {
      const url = `${open.url}/ui${path.replace(":id", id).replace(/:\w+/g, "x")}`;
      for (const query of ["", "?confirm=default&url=http://127.0.0.1:1&kind=learner&k=a&prefix=a&to=/ui/"]) {
        await visit(url + query);
      }
    }
    const { revision, raftIndex } = before;
    expect(await status()).toMatchObject({ revision, raftIndex });
    expect(await (await fetch(`${open.url}/api/v1/members`)).json()).toEqual(members);
  });

  test("other methods are refused", async () => {
    for (const method of ["PUT", "DELETE", "PATCH"]) {
      expect((await visit(`${open.url}/ui/`, { method })).status).toBe(405);
    }
  });
});

describe("access control", () => {
  test("without a token file, only local callers that bypass proxies are allowed", async () => {
    const refused = await visit(`${open.url}/ui/`, { headers: { "x-forwarded-for": "10.0.0.1" } });
    expect(refused.status).toBe(403);
    // Who may not be here learns nothing of the cluster.
    expect(refused.text).not.toContain("strip-facts");
    expect((await visit(`${open.url}/ui/login`)).headers.get("location")).toBe("/ui/");
  });

  test("with a token file, presenting the token once grants access", async () => {
    const led = await visit(`${closed.url}/ui/members?a=b`);
    expect([led.status, led.headers.get("location")]).toEqual([303, "/ui/login?to=%2Fui%2Fmembers%3Fa%3Db"]);
    const page = await visit(`${closed.url}/ui/login?to=%2Fui%2Fmembers`);
    expect(page.text).not.toContain("strip-facts");
    const logIn = (given: string): Promise<Visit> =>
      visit(
        `${closed.url}/ui/login`,
        posted({ token: given, to: "/ui/members", "form-token": page.formToken }, { cookie: page.cookie }),
      );
    const wrong = await logIn("wrong");
    expect([wrong.status, wrong.headers.get("set-cookie")]).toEqual([401, null]);
    expect(wrong.text).toContain("Invalid admin token.");
    const right = await logIn(token);
    expect([right.status, right.headers.get("location")]).toEqual([303, "/ui/members"]);
    expect(right.cookie).not.toBe(page.cookie);
    const members = await visit(`${closed.url}/ui/members`, { headers: { cookie: right.cookie } });
    expect(members.status).toBe(200);
    expect(members.text).toContain("Sign out");
    const [name, value = ""] = right.cookie.split("=");
    const [id, expires] = value.split(".");
    for (const forged of [`${id}.${Number(expires) + 1}`, `${id}.${expires}.${"A".repeat(43)}`, `${id}`]) {
      const answer = await visit(`${closed.url}/ui/`, { headers: { cookie: `${name}=${forged}` } });
      expect(answer.status).toBe(303);
    }
    const signedOut = await visit(
      `${closed.url}/ui/logout`,
      posted({ "form-token": members.formToken }, { cookie: right.cookie }),
    );
    expect(signedOut.headers.get("set-cookie")).toMatch(/=; .*Max-Age=0$/);
  });

  test("streams and scripts get an error instead of a redirect", async () => {
    expect((await visit(`${closed.url}/ui/live?page=/ui/`)).status).toBe(401);
    const bearer = { authorization: `Bearer ${token}` };
    expect((await visit(`${closed.url}/ui/`, { headers: bearer })).status).toBe(200);
    expect(
      (await visit(`${closed.url}/ui/`, { headers: { authorization: "Bearer wrong-wrong-wrong" } })).status,
    ).toBe(401);
  });
});

test("live updates send only what changed", async () => {
  const answer = await fetch(`${open.url}/ui/live?page=${encodeURIComponent("/ui/")}`);
  expect(answer.headers.get("content-type")).toBe("text/event-stream");
  const reader = answer.body!.getReader();
  let text = "";
  const until = async (fits: () => boolean): Promise<void> => {
    while (!fits()) {
      const { value, done } = await reader.read();
      if (done) throw new Error(`the stream ended: ${text}`);
      text += Buffer.from(value).toString();
    }
  };
  // An update may arrive in several chunks. A heartbeat event marks its end.
  const hasRevision = () => text.includes("#live-strip-revision") && text.endsWith("event: beat\ndata: \n\n");
  await until(() => text.includes("event: boot") && hasRevision());
  text = "";
  await fetch(`${open.url}/api/v1/kv/a`, { method: "PUT", body: "1" });
  await until(hasRevision);
  expect(text).not.toContain("#live-versions");
  await reader.cancel();
  expect((await visit(`${open.url}/ui/live?page=/ui/help`)).status).toBe(404);
  expect((await visit(`${open.url}/ui/live?page=/ui/&once`)).text).toStartWith("<hx-partial");
});

test("REST requests are included in the members' request counts", async () => {
  const { id } = await (
    await fetch(`${open.url}/api/v1/members`)
  )
    .json()
    .then((list) => (list as { readonly members: readonly { readonly id: string }[] }).members[0]!);
  const told = async (): Promise<string> => {
    const { text } = await visit(`${open.url}/ui/members/${id}`);
    return /id="live-request"[^>]*>([\s\S]*?)<\/(?:span|div)><\/dd>/.exec(text)![1]!;
  };
  // A window is five seconds long; nothing but REST asks here.
  let latency = await told();
  for (let tries = 0; tries < 150 && latency.includes("no recent data"); tries++) {
    for (let asked = 0; asked < 20; asked++) await open.ask("GET", "/kv/none");
    await Bun.sleep(200);
    latency = await told();
  }
  expect(latency.replace(/<[^>]*>/g, "")).toMatch(/\d\s*[µm]?s/);
});

test("a dry run reports that a change would be rejected, and suggests an alternative", async () => {
  const list = await open.ask("GET", "/members");
  const id = at(list.json, "members", 0, "id");
  const { json, status } = await open.ask("DELETE", `/members/${id}?dryRun`);
  expect([status, at(json, "refusal", "error")]).toEqual([
    200,
    "etcdserver: re-configuration failed due to not enough started members",
  ]);
  expect(at(json, "refusal", "instead")).toContain("Add another member first");
  const fine = await open.ask("POST", "/members?dryRun", { body: { peerUrls: ["http://127.0.0.1:1"] } });
  expect([fine.status, at(fine.json, "refusal")]).toEqual([200, "undefined"]);
});
