/**
 * Applies each disturbance (such as a double click or a restart) to each action, and checks the page and the store.
 */
import { expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { until } from "../../tools/until";
import { clickThrough, settled, visit } from "../navigation";
import * as forms from "./forms";
import { actionOf, type Plan, type Rows, type Scene, withScene } from "./row";
import { asksToSignIn, operator, type World } from "./world";

const complaints = "main :is(.problem, #problem, [role=alert]:not(#stale), .notice.bad)";
const denial =
  /not saved|nothing was (?:changed|removed|imported)|\b0 keys (?:deleted|written)|already deleted/i;
const restAdvice = /Retry-After|(?<!\w)\/docs|\b(?:GET|POST|PUT|DELETE) \//;

/** A row's form, filled in and ready to be submitted. */
class Case {
  readonly page: Page;
  readonly world: World;
  readonly step: forms.Step;
  /** The original response for the page that contains the form. */
  #document!: { url: string; body: string };
  /** The warnings that the page already showed before the form was submitted. */
  #warnings: string[] = [];
  #start!: { time: string; revision: number };

  constructor(
    readonly scene: Scene,
    readonly plan: Plan,
    action: string,
  ) {
    ({ page: this.page, world: this.world } = scene);
    this.step = { ...plan, action };
  }

  async reach(): Promise<void> {
    const { page, world, plan } = this;
    let body!: Promise<string>;
    page.on("requestfinished", (request) => {
      if (request.isNavigationRequest())
        body = request
          .response()
          .then((one) => one!.text())
          .catch(String);
    });
    await world.open(page, plan.at);
    for (const step of plan.via ?? []) await forms.submit(page, step);
    if (!(await forms.isShown(page, this.step))) throw new Error(`no such form: ${await this.text()}`);
    this.#document = { url: page.url(), body: await body };
    this.#warnings = await this.#texts(`${complaints}, main .notice`);
    await forms.fill(page, this.step);
    await this.startCounting();
  }

  async startCounting(): Promise<void> {
    this.#start = { time: new Date().toISOString(), revision: await this.world.revision() };
  }

  text(): Promise<string> {
    return this.page.innerText("main");
  }

  async #texts(selector: string): Promise<string[]> {
    const texts = await this.page.locator(selector).filter({ visible: true }).allInnerTexts();
    return texts.filter((text) => text.trim() !== "" && !this.#warnings.includes(text));
  }

  /** The notices and errors that the submission has added to the page. */
  async said(): Promise<string> {
    return (await this.#texts(`${complaints}, main .notice`)).join("\n");
  }

  /** Blocks live updates, which might remove the form or reload the page before it is submitted. */
  async holdUpdates(): Promise<void> {
    await this.page.route("**/ui/live?*", (route) => route.abort());
  }

  /** Shows the original response again, as the browser's back-forward cache would. */
  async showKeptPage(): Promise<void> {
    const { url, body } = this.#document;
    await this.world.park(this.page);
    await this.holdUpdates();
    await this.page.route(
      ({ href }) => href === url.split("#")[0],
      (route) => route.fulfill({ contentType: "text/html; charset=utf-8", body }),
      { times: 1 },
    );
    await visit(this.page, url);
  }

  async isSameForm(): Promise<boolean> {
    const form = this.page.locator("form", { has: forms.buttonOf(this.page, this.step) });
    const id = form.locator("[name=form-id]");
    return (await id.count()) > 0 && this.#document.body.includes(await id.inputValue());
  }

  async runs(): Promise<number> {
    return Number((await this.plan.runs?.()) ?? 0);
  }

  /** Returns the results of this action's audit log entries since the form was opened. */
  async audited(): Promise<string[]> {
    const pattern = new RegExp(`^POST ${forms.pathPattern(this.step.action)}$`);
    const entries = await this.world.audit(`since=${this.#start.time}`);
    return entries.filter(({ action }) => pattern.test(action)).map(({ result }) => result);
  }

  async expectWayOn(): Promise<void> {
    expect(await forms.deadEnd(this.page)).toBeUndefined();
  }

  async expectUnchanged(runs = 0): Promise<void> {
    expect({
      runs: this.plan.ofSession ? runs : await this.runs(),
      revision: await this.world.revision(),
      audited: (await this.audited()).filter((result) => result !== "refused" && result !== "unknown"),
    }).toEqual({ runs, revision: this.#start.revision, audited: [] });
  }

  async expectFormBack(step = this.step): Promise<void> {
    expect(await forms.isShown(this.page, step), `the form is back: ${await this.text()}`).toBe(true);
    expect(await forms.lostInput(this.page, step), "lost input").toEqual([]);
  }

  async expectDoneOnce(): Promise<void> {
    const { page, plan } = this;
    await this.world.endJobs();
    // The progress page of a preview continues to the next page automatically.
    await page.locator(".has-script .job[data-state=running]").waitFor({ state: "detached" });
    await settled(page);
    await this.expectWayOn();
    expect(await this.#texts(complaints), "complaints").toEqual([]);
    expect(await this.said()).not.toMatch(denial);
    if (plan.runs === undefined) await this.expectUnchanged();
    else {
      await until("the store has the change", async () => (await this.runs()) > 0);
      expect(await this.runs(), "runs").toBe(1);
      expect(await this.audited()).toBeOneOf([[], ["ok"], ["started"]]);
    }
    await page
      .locator(plan.shows ?? "main .notice[role=status]")
      .first()
      .waitFor({ state: "attached" });
  }
}

async function backAndResubmit(one: Case): Promise<void> {
  const { page, step } = one;
  if (one.plan.runs !== undefined)
    expect(await forms.contradictableFields(page, step), "editable beside the confirmation").toEqual([]);
  await forms.press(page, step);
  await one.expectDoneOnce();
  await forms.goBack(page);
  await one.expectWayOn();
  // If Back has reloaded the page, its form is a new one that may run again, so restore the original page.
  if (!(await one.isSameForm())) await one.showKeptPage();
  // Selecting the file again counts as a new upload.
  if (step.fields?.["file"] !== undefined) await one.startCounting();
  await forms.submit(page, step);
  await page.unrouteAll();
  await one.expectDoneOnce();
}

async function doubleClick(one: Case): Promise<void> {
  await forms.press(one.page, one.step, forms.doubleClick);
  await one.expectDoneOnce();
}

async function refusal(one: Case): Promise<void> {
  const { page, world, plan } = one;
  /** Signs in again as if from another tab, which gives the browser a new session. */
  const signInAgain = async (): Promise<void> => {
    const url = `${world.api.url}/ui/login`;
    const token = /name="form-token" value="([^"]*)"/.exec(await (await page.request.get(url)).text())![1]!;
    await page.request.post(url, { form: { ...operator, "form-token": token } });
  };
  if (plan.bad === undefined) await (plan.obstruct ?? plan.vanish ?? signInAgain)();
  const step = { ...one.step, fields: { ...plan.fields, ...plan.bad } };
  // Removing the target or filling the job queue may itself have the same effect as the action.
  const runs = (plan.vanish ?? plan.obstruct) === undefined ? 0 : await one.runs();
  await one.startCounting();
  await forms.submit(page, step);
  await one.expectWayOn();
  expect(await one.said(), "the reason").not.toBe("");
  expect(await one.said()).not.toMatch(restAdvice);
  if (plan.vanish === undefined && !plan.ofSession) await one.expectFormBack(step);
  await one.expectUnchanged(runs);
}

async function endedSession(one: Case): Promise<void> {
  const { page, world, step } = one;
  const { pathname } = new URL(page.url());
  await world.endSession(page);
  await forms.press(page, step);
  // Signing in and signing out do not need a session.
  if (step.action === "/login" || step.action === "/logout") return one.expectDoneOnce();
  expect(asksToSignIn(page), `the sign-in: ${await one.text()}`).toBe(true);
  await world.signIn(page);
  await one.expectWayOn();
  expect(new URL(page.url()).pathname).toBe(pathname);
  await one.expectUnchanged();
  if (one.plan.ofSession) return;
  expect(await one.said()).toMatch(/not saved/i);
  await one.expectFormBack();
}

async function restart(one: Case, again: () => Promise<Case>): Promise<void> {
  const { page, world, plan, step } = one;
  await one.holdUpdates();
  await world.member.stop();
  await world.startMembers();
  const isOver = (await one.runs()) > 0;
  await forms.press(page, step);
  await page.unrouteAll();
  await one.expectWayOn();
  if (isOver) return;
  if (plan.ofPreview) return startPreviewAgain(one, again);
  const steps = [...(plan.via ?? []), step];
  const isRefused = /restart/i.test(await one.said());
  if (isRefused) {
    await one.expectUnchanged();
    await one.startCounting();
    if (steps.length === 1) await one.expectFormBack();
    const shown = await Promise.all(steps.map((each) => forms.isShown(page, each)));
    expect(shown, `a form to continue with: ${await one.text()}`).toContain(true);
    for (const each of steps.slice(shown.lastIndexOf(true))) await forms.submit(page, each);
  }
  await one.expectDoneOnce();
}

/** Checks that the primary button reopens the lost preview, then repeats the action with a new one. */
async function startPreviewAgain(lost: Case, again: () => Promise<Case>): Promise<void> {
  await lost.expectUnchanged();
  await clickThrough(lost.page.locator("main .button.primary").first());
  await lost.expectWayOn();
  await doubleClick(await again());
}

const disturbances = {
  "Back and resubmit": { apply: backAndResubmit, scripts: true },
  "a double click with scripts": { apply: doubleClick, scripts: true },
  "a double click without scripts": { apply: doubleClick, scripts: false },
  "a refusal": { apply: refusal, scripts: true },
  "an ended session": { apply: endedSession, scripts: true },
  "a restart": { apply: restart, scripts: true },
};

/** Declares a test for each row and disturbance, named like "/key/save: a restart". */
export function testRows(world: World, rows: Rows): void {
  for (const [key, row] of Object.entries(rows)) {
    for (const [name, { apply, scripts }] of Object.entries(disturbances)) {
      // With scripts, these actions have no button. `partial-updates.test.ts` covers their updates while typing.
      const isCommand = key.endsWith("/command");
      if (isCommand && name === "a double click with scripts") continue;
      test(`${key}: ${name}`, () =>
        withScene(world, scripts && !isCommand, async (first) => {
          const reach = async (scene = { ...first, name: world.newName() }): Promise<Case> => {
            const one = new Case(scene, await row(scene), actionOf(key));
            await one.reach();
            return one;
          };
          await apply(await reach(first), reach);
        }));
    }
  }
}
