/** A real browser that looks at the console, and writes down whatever it should not have met. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import axeSource from "axe-core/axe.min.js" with { type: "text" };
import { type Browser, type BrowserContext, chromium, type Page } from "playwright-core";
import { ensureChromium, ensureDebianProgram, runToEnd } from "../tools/install";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { settled } from "./navigation";

interface Look {
  readonly theme?: "light" | "dark";
  readonly width?: number;
  /** Default true. */
  readonly scripts?: boolean;
}

/** What a visit met that no page may cause: requests elsewhere, violations of the policy, errors of scripts. */
class Incidents {
  readonly found: string[] = [];

  watch(page: Page, origins: ReadonlySet<string>): void {
    page.on("request", (request) => {
      const { origin, protocol } = new URL(request.url());
      if (protocol !== "data:" && !origins.has(origin)) this.found.push(`asked ${request.url()}`);
    });
    page.on("console", (message) => {
      if (/Content Security Policy|Refused to/.test(message.text())) this.found.push(message.text());
    });
    page.on("pageerror", (error) => this.found.push(`script: ${error.message}`));
  }
}

/** A home directory in which Chromium finds the CA, as after importing it. */
export function homeTrusting(caFile: string): string {
  const home = scratchDir("browser");
  const database = join(home, ".pki/nssdb");
  mkdirSync(database, { recursive: true });
  const certutil = [ensureDebianProgram("certutil"), "-d", `sql:${database}`];
  runToEnd([...certutil, "-N", "--empty-password"]);
  runToEnd([...certutil, "-A", "-n", "Keelson", "-t", "C,,", "-i", caFile]);
  return home;
}

export class TestBrowser {
  readonly incidents = new Incidents();

  private constructor(readonly browser: Browser) {}

  /** Chromium trusts the CAs in the certificate database of `home`. */
  static async launch(home?: string): Promise<TestBrowser> {
    // Without the zygote, Chromium waits for its renderers, so that their CPU time counts for the test file.
    const args = ["--no-sandbox", "--no-zygote", "--disable-dev-shm-usage", "--font-render-hinting=none"];
    const env = home === undefined ? {} : { env: { HOME: home } };
    return new TestBrowser(await chromium.launch({ executablePath: ensureChromium(), args, ...env }));
  }

  context({ theme = "light", width = 1440, scripts = true }: Look = {}): Promise<BrowserContext> {
    return this.browser.newContext({
      viewport: { width, height: 900 },
      colorScheme: theme,
      javaScriptEnabled: scripts,
    });
  }

  /** A page in a context of its own; requests to other origins than these are incidents. */
  async page(origins: readonly string[], look: Look = {}): Promise<Page> {
    const page = await (await this.context(look)).newPage();
    this.incidents.watch(page, new Set(origins));
    page.setDefaultTimeout(60_000);
    return page;
  }

  async close(): Promise<void> {
    // Chromium does not wait for the renderers that are left at its exit, so their CPU time would not be counted.
    await Promise.all(this.browser.contexts().map((context) => context.close()));
    await Bun.sleep(500);
    await this.browser.close();
  }
}

/** The rules of axe whose result depends on the theme. */
export const colorRules = ["color-contrast", "link-in-text-block"];

/**
 * Returns only the findings: copying all results out of the browser costs more than the run.
 * On a busy machine a page's updates can be late, and it then dims its figures on purpose. Such a run has no result.
 * Animations are off during the run, because an update can start one at any time, and axe would see passing colors.
 */
const runAxe = (rules: readonly string[] | undefined): string => `(async () => {
  const root = document.documentElement;
  let wasStale = root.classList.contains("is-stale");
  if (wasStale) return undefined;
  const still = new CSSStyleSheet();
  still.replaceSync("*, ::before, ::after { animation: none !important; transition: none !important }");
  document.adoptedStyleSheets.push(still);
  for (const animation of document.getAnimations()) if (animation instanceof CSSTransition) animation.finish();
  const observer = new MutationObserver(() => (wasStale ||= root.classList.contains("is-stale")));
  observer.observe(root, { attributeFilter: ["class"] });
  const options = ${JSON.stringify({ resultTypes: ["violations"], preload: false, runOnly: rules })};
  const { violations } = await axe.run(document, options);
  observer.disconnect();
  document.adoptedStyleSheets.pop();
  return wasStale ? undefined : violations
    .filter(({ impact }) => impact === "serious" || impact === "critical")
    .flatMap(({ id, nodes }) => nodes.map(({ html }) => id + ": " + html.slice(0, 160)));
})()`;

/** Serious and critical findings of axe on the page as it is now. By default all rules are checked. */
export async function accessFindings(page: Page, rules?: readonly string[]): Promise<string[]> {
  await settled(page);
  // The Content Security Policy does not apply to the debugger's evaluations.
  if (await page.evaluate("typeof axe === 'undefined'")) await page.evaluate(axeSource as unknown as string);
  let findings: string[] | undefined;
  await until(
    "axe sees a page that is connected",
    async () => (findings = await page.evaluate<string[] | undefined>(runAxe(rules))) !== undefined,
    120_000,
  );
  return findings!.map((finding) => `${page.url()} ${finding}`);
}

/**
 * Findings of axe and horizontal overflow, in both themes, narrow and wide. The page is loaded only once, and a theme
 * changes nothing but colors.
 */
export async function findingsInEveryLook(page: Page): Promise<string[]> {
  const findings: string[] = [];
  for (const width of [390, 1_440]) {
    await page.setViewportSize({ width, height: 900 });
    for (const colorScheme of ["dark", "light"] as const) {
      await page.emulateMedia({ colorScheme });
      const found = await accessFindings(page, colorScheme === "dark" ? colorRules : undefined);
      const overflow = await page.evaluate<number>("document.documentElement.scrollWidth - innerWidth");
      if (overflow > 0) found.push(`${page.url()} scrolls sideways by ${overflow}`);
      findings.push(...found.map((finding) => `${colorScheme} ${width} ${finding}`));
    }
  }
  return findings;
}
