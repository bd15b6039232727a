/** Takes each state of a page in both themes, wide and narrow. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { accessFindings, colorRules, type TestBrowser } from "../console/browser";
import { routeOf } from "./coverage";

const themes = ["light", "dark"] as const;
const widths = [1_280, 390] as const;
/** Longer pages are cut: what is below looks like what is above. */
const heightMax = 2_600;

export class Camera {
  /** Pages that scroll sideways, and the serious findings of axe. */
  readonly findings: string[] = [];
  /** The names of the states that axe has checked. */
  readonly audited: string[] = [];
  /** The addresses of what was taken. */
  readonly urls: string[] = [];
  taken = 0;
  /** The routes and CSS classes that axe has seen. */
  readonly #seen = new Set<string>();

  constructor(
    readonly browser: TestBrowser,
    readonly directory: string,
    /** Takes only what has one of these in its name; everything when there are none. */
    readonly only: readonly string[],
    readonly withAxe: boolean,
  ) {
    mkdirSync(directory, { recursive: true });
  }

  wants(name: string): boolean {
    return this.only.length === 0 || this.only.some((part) => name.includes(part));
  }

  /** axe is slow, so it checks a state only if its route or one of its CSS classes is new. */
  async #needsAxe(page: Page): Promise<boolean> {
    if (!this.withAxe) return false;
    const classes = await page.evaluate<string[]>(
      `[...new Set([...document.querySelectorAll("[class]")].flatMap((one) => [...one.classList]))]`,
    );
    // axe waits until the page is connected and has finished loading.
    if (classes.includes("is-stale") || classes.includes("scanning")) return false;
    const before = this.#seen.size;
    for (const part of [routeOf(page.url()) ?? new URL(page.url()).pathname, ...classes])
      this.#seen.add(part);
    return this.#seen.size > before;
  }

  /** The page as it is now; not `whole` is what a window shows of it. */
  async take(name: string, page: Page, { whole = true }: { readonly whole?: boolean } = {}): Promise<void> {
    if (!this.wants(name)) return;
    await page.waitForLoadState();
    this.urls.push(page.url());
    await page
      .locator("#connection[data-state=live]")
      .waitFor({ timeout: 700 })
      .catch(() => {});
    const needsAxe = await this.#needsAxe(page);
    if (needsAxe) this.audited.push(name);
    for (const width of widths) {
      await page.setViewportSize({ width, height: 900 });
      for (const theme of themes) {
        await page.emulateMedia({ colorScheme: theme, reducedMotion: "reduce" });
        await page.evaluate("scrollTo(0, 0)");
        const [height, beyond] = (await page.evaluate(
          "[document.documentElement.scrollHeight, document.documentElement.scrollWidth - innerWidth]",
        )) as [number, number];
        if (beyond > 0) this.findings.push(`${name} at ${width}: scrolls sideways by ${beyond} px`);
        await page.screenshot({
          path: join(this.directory, `${name}.${width}.${theme}.png`),
          ...(whole
            ? { fullPage: true, clip: { x: 0, y: 0, width, height: Math.min(height, heightMax) } }
            : {}),
        });
        this.taken++;
        const found = needsAxe ? await accessFindings(page, theme === "dark" ? colorRules : undefined) : [];
        this.findings.push(...found.map((finding) => `${name} at ${width}, ${theme}: ${finding}`));
      }
    }
    await page.setViewportSize({ width: 1_440, height: 900 });
  }

  /** A picture for the manual, whose style sheet expects the default size. A palette keeps the executable small. */
  async picture(name: string, page: Page, size = { width: 1_200, height: 710 }): Promise<void> {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme: "light", reducedMotion: "reduce" });
    await page.locator("#connection[data-state=live]").waitFor();
    await page.locator(".strip-verdict", { hasText: "Healthy" }).waitFor();
    const image = new Bun.Image(await page.screenshot()).png({ palette: true, compressionLevel: 9 });
    await Bun.write(join(this.directory, `${name}.png`), await image.bytes());
    this.taken++;
  }

  /** Goes to each address and takes it. */
  async visit(page: Page, origin: string, addresses: Readonly<Record<string, string>>): Promise<void> {
    for (const [name, path] of Object.entries(addresses)) {
      if (!this.wants(name)) continue;
      await page.goto(origin + path);
      await this.take(name, page);
    }
  }
}
