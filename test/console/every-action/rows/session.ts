/** Signing in and out, and the viewer's own settings. */
import type { Page } from "playwright-core";
import { submit } from "../forms";
import type { Rows } from "../row";
import { operator } from "../world";

async function cookie(page: Page, name: string): Promise<string | undefined> {
  return (await page.context().cookies()).find((one) => one.name === name)?.value;
}

/** Fetches a page with the browser's session. Returns the sign-in page if the browser is signed out. */
async function textOf(page: Page, path: string): Promise<string> {
  return (await page.request.get(new URL(`/ui${path}`, page.url()).href)).text();
}

const isSignedIn = async (page: Page) => (await textOf(page, "/help")).includes('action="/ui/logout"');

export const sessionRows: Rows = {
  "/login": async ({ page }) => {
    await page.context().clearCookies();
    const runs = () => isSignedIn(page);
    return { at: "/login?to=/ui/roles", fields: operator, bad: { token: "wrong" }, runs, shows: "#new-role" };
  },
  "/logout": ({ page }) => ({
    at: "/help",
    runs: async () => !(await isSignedIn(page)),
    shows: "form.sign-in",
  }),
  "/theme": ({ page, defer }) => {
    defer(() => page.context().clearCookies({ name: "keelson-theme" }));
    const runs = async () => (await cookie(page, "keelson-theme")) === "dark";
    return {
      at: "/help",
      button: "[value=dark]",
      runs,
      ofSession: true,
      shows: "[value=dark][aria-pressed=true]",
    };
  },
  "/zone": async ({ page, defer }) => {
    const zone = { name: "keelson-zone", value: "Europe/Paris", domain: "127.0.0.1", path: "/ui" };
    await page.context().addCookies([zone]);
    defer(() => page.context().clearCookies({ name: zone.name }));
    const runs = async () => (await cookie(page, zone.name)) === undefined;
    return {
      at: "/help",
      button: "[value=UTC]",
      runs,
      ofSession: true,
      shows: "[value=UTC][aria-pressed=true]",
    };
  },
  "/script/clear": async ({ world, page, name }) => {
    await world.open(page, "/roles");
    await submit(page, { action: "/roles", fields: { name } });
    const runs = async () => !(await textOf(page, "/script")).includes(name);
    return { at: "/script", runs, ofSession: true, shows: `main:not(:has-text("${name}"))` };
  },
};
