/** Finds, fills and submits console forms by action and field name, so that the tests do not depend on labels. */
import { type Locator, type Page, selectors } from "playwright-core";
import { untilAnswered } from "../../tools/until";
import { settled } from "../navigation";

/**
 * Input by field name: the text to type, the option to select, true to tick a box, or the content of a file to upload.
 */
export type Fields = Readonly<Record<string, string | true | Buffer>>;

export interface Step {
  /** The path of an action as in `src/console/pages.ts`, or "GET" and the path of a form that opens a preview. */
  readonly action: string;
  readonly fields?: Fields | undefined;
  /** A selector, if several buttons submit to the action. */
  readonly button?: string | undefined;
}

/**
 * Registers a selector engine for submit buttons, because CSS cannot follow the `form` and `formaction` attributes.
 */
export function registerSubmitButtons(): Promise<void> {
  const queryAll = `(root, pattern) => [...root.querySelectorAll("button:not([hidden])")].filter((button) => {
    if (button.type !== "submit" || button.form === null) return false;
    const url = button.getAttribute("formaction") ?? button.form.getAttribute("action");
    const method = button.getAttribute("formmethod") ?? button.form.getAttribute("method");
    return new RegExp(pattern).test(method + " " + url.split(/[?#]/)[0]);
  })`;
  return selectors.register("submits", `({ queryAll: ${queryAll} })`, { contentScript: true });
}

/** Returns the source of a regular expression that matches the paths of an action. */
export const pathPattern = (action: string): string => `/ui${action.replace(/:\w+/, "[^/]+")}`;

export function submitButtons(page: Page, action: string): Locator {
  const request = action.startsWith("GET ") ? `get /ui${action.slice(4)}` : `post ${pathPattern(action)}`;
  return page.locator(`submits=^${request.replace(/:\w+/, "[^/]+")}$`);
}

export function buttonOf(page: Page, { action, button = "button" }: Step): Locator {
  return submitButtons(page, action).and(page.locator(button)).first();
}

export async function isShown(page: Page, step: Step): Promise<boolean> {
  return (await buttonOf(page, step).count()) > 0;
}

/** Prefers the field in the step's own form, because several forms on a page may have a field with this name. */
async function fieldOf(page: Page, step: Step, name: string): Promise<Locator> {
  const selector = `[name="${name}"]:not([type=hidden])`;
  const own = page.locator("form", { has: buttonOf(page, step) }).locator(selector);
  return ((await own.count()) > 0 ? own : page.locator(`main ${selector}`)).first();
}

async function unfold(target: Locator): Promise<void> {
  for (const summary of await target.locator("xpath=ancestor::details[not(@open)]/summary").all())
    await summary.click();
}

export async function fill(page: Page, step: Step): Promise<void> {
  for (const [name, value] of Object.entries(step.fields ?? {})) {
    const field = await fieldOf(page, step, name);
    await unfold(field);
    if (value === true) await field.check();
    else if (typeof value !== "string")
      await field.setInputFiles({ name: "upload", mimeType: "application/octet-stream", buffer: value });
    else if ((await field.locator("option").count()) > 0) await field.selectOption(value);
    else await field.fill(value);
  }
  await unfold(buttonOf(page, step));
}

/** Returns the fields that have lost their input, ignoring passwords and files. */
export async function lostInput(page: Page, step: Step): Promise<string[]> {
  const lost: string[] = [];
  for (const [name, value] of Object.entries(step.fields ?? {})) {
    const field = await fieldOf(page, step, name);
    if ((await field.count()) === 0) lost.push(name);
    else if (/password|file/.test((await field.getAttribute("type")) ?? "")) continue;
    else if ((value === true ? await field.isChecked() : await field.inputValue()) !== value) lost.push(name);
  }
  return lost;
}

function untilResponse(page: Page): Promise<void> {
  const isAnswered = "!window.awaitsAnswer || document.querySelector('#upload-state.problem') !== null";
  return untilAnswered("the form is answered", () => page.evaluate<boolean>(isAnswered));
}

/** Clicks the step's button, and waits for the next page, or for a script to show the response in the current page. */
export async function press(page: Page, step: Step, click = (button: Locator) => button.click()) {
  await page.evaluate(`window.awaitsAnswer = true;
    document.addEventListener("htmx:finally:request", ({ detail: { ctx } }) => {
      if (ctx.sourceElement.matches("form") && !ctx.hx?.redirect) window.awaitsAnswer = false;
    })`);
  await click(buttonOf(page, step));
  await untilResponse(page);
  await settled(page);
}

export async function submit(page: Page, step: Step): Promise<void> {
  await fill(page, step);
  await press(page, step);
}

/** Unlike `page.goBack`, this does not throw if the browser shows its error page. */
export async function goBack(page: Page): Promise<void> {
  await page.evaluate("window.isLeft = true");
  const browser = await page.context().newCDPSession(page);
  const { entries, currentIndex } = await browser.send("Page.getNavigationHistory");
  await browser.send("Page.navigateToHistoryEntry", { entryId: entries[currentIndex - 1]!.id });
  await browser.detach();
  await untilAnswered("the page before is shown", () => page.evaluate<boolean>("!window.isLeft"));
  await settled(page);
}

/**
 * Simulates a slow link, so that the second click comes after the member has received the first request and before the
 * response arrives.
 */
export async function doubleClick(button: Locator): Promise<void> {
  const page = button.page();
  await button.hover();
  const link = await page.context().newCDPSession(page);
  const delay = (latency: number) =>
    link.send("Network.emulateNetworkConditions", {
      offline: false,
      latency,
      downloadThroughput: -1,
      uploadThroughput: -1,
    });
  const click = async (clickCount: number): Promise<void> => {
    await page.mouse.down({ clickCount });
    await page.mouse.up({ clickCount });
  };
  await link.send("Network.enable");
  // On a busy machine, the second click could otherwise hit the next page.
  await delay(20_000);
  await click(1);
  await Bun.sleep(120);
  await click(2);
  await delay(150);
  await untilResponse(page);
  await link.detach();
}

/**
 * Returns the hidden fields of the step's form that are also editable in a GET form on the page. Editing them there
 * would not change what the step submits.
 */
export async function contradictableFields(page: Page, step: Step): Promise<string[]> {
  const names = async (fields: Locator): Promise<string[]> =>
    Promise.all(
      (await fields.all()).map(async (one) => (await one.getAttribute("name"))!.replace(/64$/, "")),
    );
  const editable = await names(page.locator("main form[method=get] [name]:not([type=hidden], button)"));
  const form = page.locator("main form", { has: buttonOf(page, step) });
  return (await names(form.locator("[type=hidden]"))).filter((name) => editable.includes(name));
}

/** Returns the reason why the user cannot continue from this page, or undefined if they can. */
export async function deadEnd(page: Page): Promise<string | undefined> {
  // A progress page loads its result by itself, and has no heading until that has arrived.
  const heading = page.locator("main h1").first();
  const hasHeading = () =>
    heading.waitFor({ state: "attached" }).then(
      () => true,
      () => false,
    );
  if (!page.url().startsWith("http") || !(await hasHeading()))
    return `the browser's error page, or a bare response: ${await page.innerText("body")}`;
  const onward = page.locator(
    "main :is(.notice a, .trail a, button, a.button):not([href='/ui/'], [data-back])",
  );
  const isError = (await page.locator("main #problem:not(.refusal)").count()) > 0;
  if (!isError || (await onward.filter({ visible: true }).count()) > 0) return undefined;
  return `an error page that leads only to Overview: ${page.url()} ${await page.innerText("#problem")}`;
}
