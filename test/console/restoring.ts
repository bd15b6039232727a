/** Restores a snapshot in the console, as a person does. */
import type { Page } from "playwright-core";
import { clickThrough, visit } from "./navigation";
import { follow, send } from "./signing-in";

/** Opens the preview of the newest snapshot from its row. `page` is signed in, and has scripts. */
export async function previewFromRow(page: Page): Promise<void> {
  await visit(page, new URL("/ui/snapshots", page.url()).href);
  await clickThrough(
    page.locator("#live-snapshots").getByRole("button", { name: "Preview restore" }).first(),
  );
  await page.getByRole("heading", { name: "Which keys" }).waitFor();
}

/** Restores the newest snapshot from its row. "keys" is the page's first choice, and keeps the keys added since. */
export async function restoreFromRow(page: Page, way: "keys" | "store" = "keys"): Promise<void> {
  await previewFromRow(page);
  if (way === "keys") {
    await clickThrough(page.locator("#methods a").first());
    await send(page, "Restore keys");
    await page.getByText(/keys? written/).waitFor();
  } else {
    await follow(page, "Replace the whole store, including leases");
    await send(page, "Replace the whole store", { 'Type "replace" to confirm': "replace" });
    await page.getByText("The whole store was restored").first().waitFor();
  }
}
