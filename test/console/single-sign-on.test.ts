/** Signs in to the console through a real identity provider, behind a proxy that chooses the member. */
import { afterAll, beforeAll, expect, setSystemTime, test } from "bun:test";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import Provider from "oidc-provider";
import type { Page } from "playwright-core";
import { RestHarness } from "../rest/harness";
import { TestIssuer } from "../tools/issuer";
import { manualBlock } from "../tools/manual";
import { freePorts, scratchDir } from "../tools/server";
import { findingsInEveryLook, TestBrowser } from "./browser";
import { Visitor } from "./visitor";

const clientSecret = "the secret: of+the/client";
const secretFile = join(scratchDir("single-sign-on"), "client-secret");
const rootPassword = "the-password-of-root";
const markup = "<img src=x>";
const [corp] = (Bun.YAML.parse(manualBlock("issuer for people")) as { issuers: [{ rules: object[] }] })
  .issuers;
const { rules } = corp;
const mock = new TestIssuer();
const providerServer = createServer();
let members: RestHarness[];
let proxy: Bun.Server<undefined>;
let origin: string;
let providerUrl: string;
let browser: TestBrowser;
let turn = 0;

/** A sign-in starts at one member and its callback reaches another. The remaining requests go to each in turn. */
function pass(request: Request): Promise<Response> {
  const { pathname, search } = new URL(request.url);
  const index = pathname.endsWith("/callback")
    ? 1
    : pathname.startsWith("/ui/login/")
      ? 0
      : turn++ % members.length;
  const { method, headers, body, signal } = request;
  return fetch(members[index]!.url + pathname + search, {
    method,
    headers,
    body,
    signal,
    redirect: "manual",
    decompress: false,
  });
}

async function asRoot(path: string, body?: object): Promise<string> {
  const response = await fetch(`${members[2]!.url}/api/v1${path}`, {
    headers: { authorization: `Basic ${btoa(`root:${rootPassword}`)}`, "content-type": "application/json" },
    ...(body && { method: "POST", body: JSON.stringify(body) }),
  });
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return text;
}

function apply(
  corpRules: readonly object[],
  mockRules: readonly object[] = [{ subject: "alice", user: "web" }],
): Promise<string> {
  const client = { audience: "api", clientId: "keelson" };
  const setup = {
    authentication: true,
    roles: [{ name: "web", permissions: [{ prefix: "web/", access: "readwrite" }] }],
    users: [
      { name: "root", password: rootPassword },
      { name: "web", noPassword: true, roles: ["web"] },
    ],
    issuers: [
      { ...corp, url: providerUrl, clientSecretFile: secretFile, rules: corpRules },
      { name: "mock", url: mock.url, ...client, rules: mockRules },
    ],
  };
  return asRoot("/apply", { setup });
}

beforeAll(async () => {
  writeFileSync(secretFile, `${clientSecret}\n`);
  members = await RestHarness.startCluster(3);
  proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: pass,
    error: () => new Response("", { status: 502 }),
  });
  ({ origin } = proxy.url);
  // Another host name makes it another site, so that the browser applies SameSite.
  const [port] = await freePorts(1);
  providerUrl = `http://localhost:${port}`;
  const provider = new Provider(providerUrl, {
    clients: [
      {
        client_id: "keelson",
        client_secret: clientSecret,
        redirect_uris: [`${origin}/ui/login/corp/callback`],
      },
    ],
    jwks: {
      keys: [generateKeyPairSync("rsa", { modulusLength: 2_048 }).privateKey.export({ format: "jwk" })],
    },
    pkce: { required: () => true },
    claims: { email: ["email", "email_verified"], groups: ["groups"] },
    findAccount: (_context: unknown, sub: string) => ({
      accountId: sub,
      claims: () => ({
        sub,
        email: `${sub}@example.com`,
        email_verified: true,
        groups: sub.startsWith("alice") ? ["web-team"] : [],
      }),
    }),
  });
  // The provider's own pages would load a font from the internet.
  provider.use(async (context, next) => {
    await next();
    if (typeof context.body === "string")
      context.body = context.body.replaceAll(/@import url\([^)]*\);/g, "");
  });
  providerServer.on("request", provider.callback()).listen(port, "127.0.0.1");
  await apply(rules);
  browser = await TestBrowser.launch();
});

afterAll(async () => {
  await browser.close();
  mock.stop();
  providerServer.closeAllConnections();
  providerServer.close();
  await proxy.stop(true);
  await Promise.all(members.map((member) => member.stop()));
});

async function signIn(account: string, target: string): Promise<Page> {
  const page = await browser.page([origin, providerUrl]);
  await page.goto(origin + target);
  await page.getByRole("link", { name: "Sign in with corp" }).click();
  await page.locator("[name=login]").fill(account);
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
  await page.waitForSelector("#main");
  return page;
}

test("a person gets exactly the permissions of the mapped user, until the rule is removed", async () => {
  const subject = `corp:alice${markup} <alice${markup}@example.com>`;
  const page = await signIn(`alice${markup}`, "/ui/account");
  expect(page.url()).toBe(`${origin}/ui/account`);
  expect(await page.locator("#main").innerText()).toContain(`You are signed in as web (${subject})`);
  const statuses = await page.evaluate(`(async () => {
    const { formToken } = await (await fetch("/ui/api/session")).json();
    const put = async (key) => (await fetch("/ui/api/v1/kv/" + key, { method: "PUT", body: "1", headers: { "x-form-token": formToken } })).status;
    return [await put("web/a"), await put("other"), (await fetch("/ui/users")).status];
  })()`);
  expect(statuses).toEqual([201, 403, 403]);
  await page.goto(`${origin}/ui/key?k=web/a`);
  expect(await page.locator("#main").innerText()).toContain(`web (${subject})`);
  expect(await asRoot("/audit?kind=login")).toContain(`"user":"web","subject":"${subject}"`);

  await apply([{ group: "other", user: "root" }, ...rules]);
  await page.reload();
  expect(await page.locator(".account-subject").innerText()).toBe(subject);
  await apply(rules.slice(0, 1));
  await page.reload();
  expect(await page.locator("h1").innerText()).toBe("Sign in");
  await apply(rules);
  await page.goto(`${origin}/ui/account`);
  expect(await page.locator("h1").innerText()).toBe("Sign in");
  expect(browser.incidents.found).toEqual([]);
});

test("a person without a rule stays signed out, and can still use a password", async () => {
  const page = await signIn("bob", "/ui/users");
  expect(await page.locator("#main").innerText()).toContain("corp:bob <bob@example.com> has no access");
  expect(await findingsInEveryLook(page)).toEqual([]);
  await page.getByLabel("User").fill("root");
  await page.getByLabel("Password").fill(rootPassword);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.waitForURL(`${origin}/ui/users`);
  expect(await page.locator(".issuer").first().innerText()).toContain("carol@example.com");
  expect(await findingsInEveryLook(page)).toEqual([]);
  expect(JSON.stringify(members.map(({ log }) => log.lines))).not.toContain(clientSecret);
});

/** The mock provider sends the browser straight back. */
function mockSignsIn(claims: object, query: Record<string, string>): void {
  let nonce: string | null = null;
  mock.other = ({ url }) => {
    const { pathname, searchParams } = new URL(url);
    if (pathname === "/token") return Response.json({ id_token: mock.token({ nonce, ...claims }) });
    nonce = searchParams.get("nonce");
    const answer = new URLSearchParams({ code: "code", state: searchParams.get("state")!, ...query });
    return Response.redirect(`${searchParams.get("redirect_uri")}?${answer}`);
  };
}

test.each<[string, object, Record<string, string>, string]>([
  ["another state", {}, { state: "other" }, "not started in this browser"],
  ["another nonce", { nonce: "other" }, {}, "the nonce is wrong"],
  ["another issuer", {}, { iss: `${mock.url}/other` }, "another issuer has responded"],
  ["a token for the API", { aud: "api" }, {}, "the claim aud is missing or invalid"],
  ["a token of another client", { aud: ["keelson", "other"], azp: "other" }, {}, "issued to another client"],
  ["an expired token", { exp: 1 }, {}, "the token has expired"],
])("a callback with %s starts no session", async (_name, claims, query, text) => {
  mockSignsIn(claims, query);
  const visitor = new Visitor(origin);
  const page = await visitor.finished("/ui/login/mock");
  expect([page.status, page.text]).toEqual([401, expect.stringContaining(text)]);
  expect((await visitor.get("/ui/account")).title).toBe("Sign in");
});

test("a session fits into a cookie with many groups, returns only to the console, and can be signed out", async () => {
  mockSignsIn({ groups: Array.from({ length: 200 }, () => crypto.randomUUID()) }, {});
  const visitor = new Visitor(origin);
  const page = await visitor.finished(`/ui/login/mock?to=${mock.url}/elsewhere`);
  expect(page.url).toBe("/ui/");
  for (const _ of members) expect((await visitor.get("/ui/account")).text).toContain("web (mock:alice)");
  await visitor.submit(page.form("/ui/logout"));
  expect((await visitor.get("/ui/account")).title).toBe("Sign in");
});

test("a session with many groups ends when a rule for another of them takes precedence", async () => {
  const groups = Array.from({ length: 200 }, () => crypto.randomUUID());
  const [wide, narrow] = ["root", "web"].map((user, at) => ({ group: groups[at], user }));
  mockSignsIn({ groups }, {});
  await apply(rules, [wide!]);
  const visitor = new Visitor(origin);
  await visitor.finished("/ui/login/mock");
  await apply(rules, [wide!, narrow!]);
  const before = await visitor.get("/ui/account");
  await apply(rules, [narrow!, wide!]);
  const after = await visitor.get("/ui/account");
  await apply(rules);
  expect([before.text, after.title]).toEqual([expect.stringContaining("root (mock:alice)"), "Sign in"]);
});

test("the redirect URI has the scheme of a proxy that terminates TLS", async () => {
  const response = await fetch(`${origin}/ui/login/mock`, {
    headers: { "x-forwarded-proto": "https" },
    redirect: "manual",
  });
  const uri = new URL(response.headers.get("location")!).searchParams.get("redirect_uri");
  expect(uri).toBe(`${origin.replace("http:", "https:")}/ui/login/mock/callback`);
});

test("a session ends after 8 hours, even if it is in use", async () => {
  mockSignsIn({}, {});
  const visitor = new Visitor(origin);
  const startMs = Date.now();
  await visitor.finished("/ui/login/mock");
  const ended: boolean[] = [];
  try {
    for (let step = 1; step <= 20; step++) {
      setSystemTime(startMs + step * 25 * 60_000);
      ended.push((await visitor.get("/ui/account")).title === "Sign in");
    }
  } finally {
    setSystemTime();
  }
  expect(ended.indexOf(true)).toBe(19);
});
