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

/** Restores the newest snapshot from its row. "keys" is the page's default, and keeps the keys added since. */
export async function restoreFromRow(page: Page, way: "keys" | "store" = "keys"): Promise<void> {
  await previewFromRow(page);
  if (way === "keys") {
    await follow(page, "Preview all keys");
    await send(page, "Restore keys");
    await page.getByText(/keys? written/).waitFor();
  } else {
    await follow(page, "Preview the whole store");
    await send(page, "Restore the whole store", { 'Type "replace" to confirm': "replace" });
    await page.getByText("The whole store was restored").first().waitFor();
  }
}
