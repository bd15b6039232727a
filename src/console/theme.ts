/**
 * The colour theme: light, dark, or that of the system. The choice is stored in a cookie and set with a form
 * that works without scripts.
 */
import type { Action, Theme } from "./page";
import { Problem } from "../api/http/problem";

export const themeCookie = "keelson-theme";
const yearSeconds = 365 * 24 * 3_600;

export function themeOf(cookie: string | undefined): Theme {
  return cookie === "light" || cookie === "dark" ? cookie : "system";
}

/** A cookie that stores a display preference for a year. Without a value, it removes the preference. */
export function preferenceCookie(name: string, value: string | undefined): string {
  return `${name}=${value ?? ""}; Path=/ui; SameSite=Strict; Max-Age=${value === undefined ? 0 : yearSeconds}`;
}

export const chooseTheme: Action = {
  path: "/theme",
  memory: "small",
  section: "overview",
  permission: "open",
  personal: true,
  run({ form }) {
    const theme = form.text("theme");
    if (theme !== "light" && theme !== "dark" && theme !== "system") {
      throw new Problem("bad-parameter", "The theme must be light, dark or system.");
    }
    return {
      kind: "done",
      to: form.text("to") ?? "/ui/",
      cookies: [preferenceCookie(themeCookie, theme === "system" ? undefined : theme)],
    };
  },
};
