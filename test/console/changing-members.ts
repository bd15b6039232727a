/** Adds, removes and replaces members of a managed cluster in a browser, and runs exactly the commands that it shows. */
import type { Page } from "playwright-core";
import { untilAnswered } from "../tools/until";
import { clickThrough, says, visit } from "./navigation";
import { follow, send } from "./signing-in";

/** Runs a command in the home directory on a machine. For one that runs a server, it must not wait for the exit. */
export type RunOn = (machine: string, command: string) => Promise<unknown>;

/** A navigation can be aborted just after the page's member has restarted. */
async function openMembers(page: Page): Promise<void> {
  const { href } = new URL("/ui/members", page.url());
  await untilAnswered("the Members page opens", async () => (await visit(page, href)).ok());
}

async function clickInRow(page: Page, member: string, name: string): Promise<void> {
  await openMembers(page);
  const row = page.locator("#live-members tr", {
    has: page.getByRole("link", { name: member, exact: true }),
  });
  await clickThrough(row.getByRole("link", { name, exact: true }));
}

/** Reads all commands first, because the page changes while they run. The sentence above each says where. */
async function runShown(page: Page, run: RunOn): Promise<void> {
  const shown = await page.evaluate<[string, string][]>(
    `[...document.querySelectorAll(".job-step .commands")].map((block) =>
      [block.previousElementSibling.textContent, block.querySelector("code").textContent])`,
  );
  for (const [sentence, command] of shown) {
    const machine = /(?<=^On )[\w-]+/.exec(sentence)?.[0];
    if (machine === undefined) throw new Error(`the page does not say where to run: ${command}`);
    await run(machine, command);
  }
}

/** The page must get there by its live updates. */
const untilResult = (page: Page, text: string) => says(page, ".job-step [role=status]", text);

/** `page` must be signed in as root, on a member that stays. */
export async function addMember(page: Page, run: RunOn, name: string): Promise<void> {
  await openMembers(page);
  await follow(page, "Add member");
  await send(page, "Preview", { "New machine": name });
  await send(page, `Add ${name}`);
  await runShown(page, run);
  await untilResult(page, `${name} is a voting member`);
}

export async function removeMember(page: Page, name: string): Promise<void> {
  await clickInRow(page, name, "Remove");
  await send(page, `Remove ${name}`, { [`Type ${name} to confirm`]: name });
  await untilResult(page, `${name} was removed`);
}

export async function replaceMember(page: Page, run: RunOn, old: string, name: string): Promise<void> {
  await clickInRow(page, old, "Replace");
  await send(page, "Preview", { "New machine": name });
  if (name === old) await send(page, `Replace ${old}`);
  else await send(page, `Replace ${old} with ${name}`, { [`Type ${old} to confirm`]: old });
  await runShown(page, run);
  await untilResult(page, `${name} is a voting member`);
}

/** Runs the last step of the change on the page. Under systemd, it stops the old service. */
export const finishChange = runShown;
