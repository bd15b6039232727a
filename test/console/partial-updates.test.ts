/** The requests that htmx sends from open pages: what they carry, what they preserve, and what a failure looks like. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page, Route } from "playwright-core";
import { RestHarness } from "../rest/harness";
import { GrpcClient } from "../tools/grpc-client";
import { enableUsers } from "../tools/users";
import { accessFindings, TestBrowser } from "./browser";
import { clickRefused, clickThrough, says, visit } from "./navigation";

let server: RestHarness;
let browser: TestBrowser;
let page: Page;

beforeAll(async () => {
  [server, browser] = await Promise.all([RestHarness.start(["--bcrypt-cost=4"]), TestBrowser.launch()]);
  page = await browser.page([server.url]);
});
afterEach(async () => {
  await stopFailing();
  expect(browser.incidents.found).toEqual([]);
});
afterAll(() => Promise.all([browser.close(), server.stop()]));

const put = (key: string, body: string) => server.ask("PUT", `/kv/${key}`, { body });
const open = (path: string) => visit(page, `${server.url}/ui${path}`);

/** Stops intercepting requests, and ignores errors from route handlers that are still running. */
const stopFailing = () => page.unrouteAll({ behavior: "ignoreErrors" });

const failures: [name: string, fail: (route: Route) => Promise<void>][] = [
  ["no connection", (route) => route.abort()],
  [
    "status 503",
    (route) => route.fulfill({ status: 503, contentType: "text/html", body: "<p>proxy error</p>" }),
  ],
];

/** Lets requests for this path fail. Resolves after the first failure, which `cause` must bring about. */
async function failing(path: string, fail: (route: Route) => Promise<void>, cause: () => Promise<unknown>) {
  const failed = Promise.withResolvers<void>();
  await page.route(
    ({ pathname }) => pathname === path,
    (route) => fail(route).then(failed.resolve),
  );
  await cause();
  await failed.promise;
}

test.each(failures)(
  "a key page that cannot be updated reports that the key has changed (%s)",
  async (_name, fail) => {
    await put("followed", "first");
    await open("/key?k=followed");
    await failing("/ui/key", fail, () => put("followed", "second"));
    await page.getByText("out of date").waitFor();
    expect(await page.innerText(".content")).toContain("first");
    await stopFailing();
    await says(page, ".content", "second");
    await page.getByText("out of date").waitFor({ state: "hidden" });
  },
);

test("an update preserves the scroll position, and a deletion updates the page's buttons", async () => {
  await put("long", "first\n".repeat(500));
  await open("/key?k=long");
  const scroller = `document.querySelector(".content")`;
  await page.evaluate(`${scroller}.scrollTop = 300`);
  await put("long", "second\n".repeat(500));
  await says(page, ".content", "second");
  expect(await page.evaluate<number>(`${scroller}.scrollTop`)).toBe(300);
  expect(await page.locator("#page-actions a:has-text('Edit')").count()).toBe(1);
  await server.ask("DELETE", "/kv/long");
  await page.locator("#page-actions a:has-text('Edit')").waitFor({ state: "detached" });
});

test("a history follows its key, and selects the two newest versions", async () => {
  for (const value of ["1", "2"]) await put("versions", value);
  await open("/key/history?k=versions");
  await put("versions", "3");
  const { revision } = server.server.member.state;
  await page.getByLabel(`To revision ${revision}`).waitFor();
  const selected = await page.locator(".history :checked").all();
  expect(await Promise.all(selected.map((radio) => radio.getAttribute("aria-label")))).toEqual([
    `To revision ${revision}`,
    `From revision ${revision - 1}`,
  ]);
});

test.each(failures)("a watch reports failed polls, and then catches up (%s)", async (_name, fail) => {
  await open("/watch?prefix=watched/");
  await failing("/ui/watch", fail, () => put("watched/a", "1"));
  await says(page, "#watching", "Update failed");
  await put("watched/b", "1");
  await stopFailing();
  await says(page, "#events", "watched/b");
  await says(page, "#watching", /^Watching$/);
  expect(await page.locator("#events tbody th").allTextContents()).toEqual(["watched/b", "watched/a"]);
});

test.each(failures)(
  "the command below a form is requested without passwords, and removed if that fails (%s)",
  async (_name, fail) => {
    await open("/users/add");
    const posted: string[] = [];
    page.on("request", (request) => request.method() === "POST" && posted.push(request.postData()!));
    await page.getByText("CLI equivalent").click();
    await page.fill("#password", "secret");
    await page.fill("#name", "alice");
    await says(page, ".command code", "alice");
    expect([...new URLSearchParams(posted.at(-1)).keys()]).toEqual([
      "form-token",
      "form-id",
      "form-action",
      "name",
    ]);
    expect(posted.join()).not.toContain("secret");
    await failing("/ui/users/add/command", fail, () => page.fill("#name", "bob"));
    await page.locator(".command code").waitFor({ state: "detached" });
    await stopFailing();
    await page.fill("#name", "carol");
    await says(page, ".command code", "carol");
  },
);

test.each(failures)(
  "the palette drops old results, and offers pages without the server (%s)",
  async (_name, fail) => {
    await put("palette/zebra", "1");
    await open("/script");
    await page.keyboard.press("Control+k");
    await page.fill("#palette-input", "zebra");
    await page.getByRole("option", { name: "palette/zebra" }).waitFor();
    expect(await accessFindings(page)).toEqual([]);
    await failing("/ui/palette", fail, () => page.fill("#palette-input", "locks"));
    await page.keyboard.press("ArrowDown");
    await says(page, "[aria-selected=true]", "Keys matching “locks”");
    expect(await page.innerText("#palette-list")).toMatch(
      /^Locks\s+g c\s+Keys matching [^]*values matching “locks”\s+Search$/,
    );
  },
);

const protectButton = () => page.getByRole("button", { name: "Protect prefix" });

test("a form shows an invalid field in place, and opens the next page once it is valid", async () => {
  await open("/protected");
  await page.fill("#prefix", "x".repeat(70_000));
  await clickRefused(protectButton());
  expect(await page.innerText("#prefix-problem")).toContain("too long");
  expect(await page.evaluate<string>("document.activeElement.id")).toBe("prefix");
  expect(page.url()).toBe(`${server.url}/ui/protected`);
  await page.fill("#prefix", "in-place/");
  await clickThrough(protectButton());
  await says(page, "[role=status]", "in-place/ is now protected");
});

test("a refused form shows the reason, and keeps what was typed", async () => {
  await open("/protected");
  await page.fill("#prefix", "typed/");
  await page.evaluate(`document.querySelector("form[hx-post] [name=form-token]").value = "stale"`);
  await clickRefused(protectButton());
  expect(await page.innerText(".form-outcome")).toContain("Nothing was changed.");
  expect(await page.inputValue("#prefix")).toBe("typed/");
  expect(await accessFindings(page)).toEqual([]);
});

test.each(failures)("a form without a response reports an unknown outcome (%s)", async (_name, fail) => {
  await open("/protected");
  await page.fill("#prefix", "unknown/");
  await failing("/ui/protected/add", fail, () => clickRefused(protectButton()));
  expect(await page.innerText(".form-outcome")).toContain("Check whether the change was applied");
  expect(await page.inputValue("#prefix")).toBe("unknown/");
});

test("a list under the pointer is updated only after the pointer has left", async () => {
  await open("/activity");
  const keys = page.locator("#keys");
  await says(page, "#connection-text", "Live");
  // The sections above the list grow with slow requests, which would move it away from the pointer.
  await page.evaluate(`{
    const sheet = new CSSStyleSheet();
    sheet.replaceSync("#keys { position: fixed; inset: 200px 400px; z-index: 100 }");
    document.adoptedStyleSheets.push(sheet);
  }`);
  await keys.hover();
  const before = await keys.textContent();
  for (let count = 0; count < 100; count++)
    await fetch(`${server.url}/api/v1/kv/hovered/b`, { method: "PUT", body: "1" });
  await page.locator("#live-activity-load", { hasText: "hovered/" }).waitFor();
  expect(await keys.textContent()).toBe(before);
  await page.mouse.move(0, 0);
  await says(page, "#keys", "hovered/b");
});

test("when the session is no longer valid, a watch and other pages say so", async () => {
  const other = await browser.page([server.url]);
  await visit(other, `${server.url}/ui/members`);
  await open("/watch?prefix=private/");
  // Holds the poll back until authentication is on.
  const enabled = Promise.withResolvers<void>();
  await page.route(/poll/, (route) => enabled.promise.then(() => route.continue()));
  await Promise.all([page.waitForRequest(/poll/), put("private/a", "1")]);
  const client = new GrpcClient(server.url);
  await enableUsers(client, {});
  client.close();
  enabled.resolve();
  for (const one of [page, other]) await says(one, "#stale", "Your session has ended.");
  await other.context().close();
});
