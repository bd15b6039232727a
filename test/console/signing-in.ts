/** Signs in to the console, and uses its forms as a person does. */
import type { Page } from "playwright-core";
import { passwordOf } from "../tools/users";
import { clickThrough } from "./navigation";
import { Visitor } from "./visitor";

/** Fills in fields by their labels, presses the button, and returns the text of the page that follows. */
export async function send(
  page: Page,
  button: string,
  fields: Readonly<Record<string, string>> = {},
  click = clickThrough,
): Promise<string> {
  for (const [label, value] of Object.entries(fields)) {
    const field = page.locator("input, select").and(page.getByLabel(label, { exact: true }));
    if ((await field.getAttribute("type")) === null) await field.selectOption({ label: value });
    else await field.fill(value);
  }
  await click(page.getByRole("button", { name: button, exact: true }).last());
  return page.locator("main").innerText();
}

export async function follow(page: Page, link: string): Promise<void> {
  await clickThrough(page.getByRole("link", { name: link, exact: true }).first());
}

export async function signIn(
  page: Page,
  origin: string,
  user: string,
  password = passwordOf(user),
): Promise<string> {
  await page.goto(`${origin}/ui/login`);
  return send(page, "Sign in", { User: user, Password: password });
}

export async function signedIn(origin: string, user: string, token = passwordOf(user)): Promise<Visitor> {
  const visitor = new Visitor(origin);
  const { title } = await visitor.submit((await visitor.get("/ui/login")).form("/ui/login"), { user, token });
  if (title === "Sign in") throw new Error(`${user} could not sign in`);
  return visitor;
}
