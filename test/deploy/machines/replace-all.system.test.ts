/** Flags matter only at the first start: a cluster outlives all its machines without an edit or a restart. */
import { expect } from "bun:test";
import { readFileSync } from "node:fs";
import { homeTrusting, TestBrowser } from "../../console/browser";
import { replaceMember, type RunOn } from "../../console/changing-members";
import { visit } from "../../console/navigation";
import { signIn } from "../../console/signing-in";
import { ensureChromium, ensureDebianProgram } from "../../tools/install";
import { until } from "../../tools/until";
import { isolatedTest } from "../containers/isolation";
import {
  ensureCurl,
  eventually,
  founders,
  ReadmeCluster,
  readmeCommand,
  settingsWarning,
  urlOf,
} from "./readme-cluster";

const successors = ["db-4", "db-5", "db-6"];

async function replaceAll(cluster: ReadmeCluster): Promise<void> {
  await cluster.start();
  const names = [...founders, ...successors];
  const password = readFileSync(cluster.credential("root.password"), "utf8").trim();
  const browser = await TestBrowser.launch(homeTrusting(cluster.credential("ca.crt")));
  const writer = cluster.startWriter();

  const firstCommands = new Map<string, string>();
  const run: RunOn = async (name, command) => {
    if (!command.startsWith("keelson --")) return cluster.on(name).run(command);
    expect([...founders, ...firstCommands.keys()], "no member is restarted").not.toContain(name);
    firstCommands.set(name, command);
    return cluster.on(name).start(command);
  };
  const openConsole = async (name: string) => {
    const page = await browser.page(names.map(urlOf));
    await signIn(page, urlOf(name), "root", password);
    return page;
  };
  const expectSettled = async (members: readonly string[]): Promise<Record<string, string>> => {
    const ids = await cluster.untilVoters(members);
    await cluster.expectHealthyWithoutWarning();
    const page = await openConsole(members[0]!);
    for (const path of ["/ui", "/ui/members"]) {
      await visit(page, urlOf(members[0]!) + path);
      expect(await page.locator("body").innerText(), path).not.toMatch(settingsWarning);
    }
    await page.context().close();
    const count = writer.acknowledged.length;
    await until("a write is acknowledged", () => writer.acknowledged.length > count);
    return ids;
  };

  let ids: Record<string, string> = {};
  for (const [at, old] of founders.entries()) {
    const members = names.slice(at + 1, at + 4);
    const page = await openConsole(members[0]!);
    await replaceMember(page, run, old, successors[at]!);
    ids = await expectSettled(members);
    expect(await page.locator("main").innerText()).not.toMatch(settingsWarning);
    await page.context().close();
    await cluster.on(old).stop();
  }

  // All other members that db-4's command lists have been replaced, and are down.
  for (const name of successors) {
    await cluster.wipe(name);
    cluster.on(name).start(firstCommands.get(name)!);
    const before = ids;
    ids = await expectSettled(successors);
    expect(ids[name]).not.toBe(before[name]);
    expect({ ...ids, [name]: "" }).toEqual({ ...before, [name]: "" });
  }

  // These three list only each other, and would form a cluster that accepts the same credentials.
  for (const name of founders) await cluster.on(name).run("rm -r ./*.keelson");
  for (const name of founders) cluster.on(name).start(readmeCommand);
  for (const name of founders) await cluster.untilWaiting(name, "was removed by an operator");
  expect(await expectSettled(successors)).toEqual(ids);
  for (const name of founders) {
    expect(await cluster.statusAt(name)).toContain("was removed by an operator");
    expect(await cluster.on(name).run("ls ./*.keelson")).not.toContain("state-");
  }

  await writer.stop();
  expect(await eventually(() => writer.missing())).toEqual([]);
  for (const name of successors) expect(await cluster.get(name, "/api/v1/kv/greeting")).toBe("hello");
  expect(browser.incidents.found).toEqual([]);
  await browser.close();
}

isolatedTest(
  import.meta.path,
  "Chromium replaces all machines of the README's cluster, wiped successors rejoin, and wiped founders stay out",
  () => ReadmeCluster.run(6, replaceAll),
  () => {
    ensureCurl();
    ensureDebianProgram("certutil");
    ensureChromium();
  },
);
