/**
 * Screenshots of every page of the console in its states, to be looked at:
 *
 *     bun test/shots/run.ts [--axe] DIRECTORY [PART-OF-A-NAME...]
 *
 * Each state is NAME.WIDTH.THEME.png; names begin with the scene that they are from. A run of all scenes
 * fails if it leaves out a page. --axe also checks accessibility, in the same themes and widths. The pictures of the README
 * and of the console tour:
 *
 *     bun test/shots/run.ts web/docs/images readme
 */
import { parseArgs } from "node:util";
import { Camera } from "./camera";
import { TestBrowser } from "../console/browser";
import { pagesMissing } from "./coverage";
import { readme } from "./readme";
import { scenes } from "./scenes";

const { values, positionals } = parseArgs({ options: { axe: { type: "boolean" } }, allowPositionals: true });
const [directory = "shots", ...only] = positionals;
const browser = await TestBrowser.launch();
const camera = new Camera(browser, directory, only, values.axe === true);
let failed = 0;
const wanted = only.join() === "readme" ? { readme } : scenes;
for (const [name, scene] of Object.entries(wanted)) {
  if (only.length > 0 && !only.some((part) => part.startsWith(name) || name.startsWith(part))) continue;
  try {
    await scene(camera);
  } catch (error) {
    failed++;
    console.error(`${name}: ${error instanceof Error ? error.stack : String(error)}`);
  }
  console.log(`${name}: ${camera.taken} shots so far, ${camera.audited.length} states checked by axe`);
  for (const finding of camera.findings.splice(0)) {
    failed++;
    console.error(finding);
  }
}
await browser.close();
for (const one of browser.incidents.found) console.log(one);
const missing = only.length === 0 ? pagesMissing(camera.urls) : [];
for (const path of missing) console.error(`No scene shows ${path}`);
process.exit(failed + missing.length);
