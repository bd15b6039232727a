/** Recipients and identities in a browser. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { put, untilBackedUp } from "../tools/backups";
import { RestoreClient } from "../tools/restores";
import { scratchDir, startKeelson } from "../tools/server";
import { accessFindings, TestBrowser } from "./browser";
import { clickRefused, clickThrough, visit } from "./navigation";

test("the console encrypts, verifies and opens backups, and never shows a private key", async () => {
  const [own, other] = [generateIdentity(), generateIdentity()];
  const secretOf = ({ text }: typeof own) => text.split("\n")[2]!;
  const [server, browser] = await Promise.all([startKeelson(), TestBrowser.launch()]);
  const { url } = server;
  try {
    const page = await browser.page([url]);
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    const identity = page.getByLabel("Identity");
    const expectShown = async (text: string) => {
      await page.locator("main").getByText(text).first().waitFor();
      for (const key of [own, other]) expect(await page.content()).not.toContain(secretOf(key));
    };
    await put(url, "a", "1");
    await visit(page, `${url}/ui/backups/schedule`);
    await page.getByLabel("Destinations").fill(scratchDir("backups"));
    await page.getByLabel("Encrypt to").fill(secretOf(own));
    await clickRefused(button("Test and save"));
    await expectShown("is a private key");
    await page.getByLabel("Encrypt to").fill(own.recipient);
    await clickThrough(button("Test and save"));
    await untilBackedUp(url);
    await expectShown("ciphertext checksum verified");

    await clickThrough(button("Test a restore"));
    await expectShown("They were not decrypted");
    expect(await accessFindings(page)).toEqual([]);
    await identity.fill(secretOf(own));
    await clickThrough(button("Test a restore"));
    await expectShown("The latest state can be restored");

    await visit(page, `${url}/ui/backups`);
    await clickThrough(button("Preview restore"));
    await expectShown("no identity was provided");
    await identity.fill(secretOf(other));
    await clickThrough(button("Continue"));
    await expectShown(`but the provided identity is for ${other.recipient}`);
    await identity.fill(secretOf(own));
    await clickThrough(button("Continue"));
    await expectShown("with the current revision, 2");

    const { name } = await new RestoreClient(url).run("/snapshots");
    await visit(page, `${url}/ui/snapshots/${String(name)}`);
    await page.getByLabel("Recipient").fill(own.recipient);
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      button("Encrypt and download").click(),
    ]);
    const file = join(scratchDir("download"), download.suggestedFilename());
    await download.saveAs(file);
    await visit(page, `${url}/ui/restore?source=file`);
    await page.getByLabel("Snapshot file").setInputFiles(file);
    await button("Continue").click();
    await expectShown("is encrypted, and no identity was specified");
    await identity.fill(secretOf(own));
    await clickThrough(button("Continue"));
    await expectShown("with the current revision, 2");
    expect(readFileSync(server.logFile, "utf8")).not.toContain(secretOf(own));
  } finally {
    await browser.close();
    await server.kill();
  }
});
