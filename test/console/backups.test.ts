/** Backups in a browser: scheduled, and restored to a moment after all members were killed and wiped. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { rmSync } from "node:fs";
import { backupStatus, momentBetween, put, untilArchived } from "../tools/backups";
import type { Cluster } from "../tools/cluster";
import { type S3Server, startS3 } from "../tools/s3";
import { accessFindings, TestBrowser } from "./browser";
import { clickRefused, clickThrough, visit } from "./navigation";
import { startSteadyCluster } from "./steady-cluster";

let s3: S3Server;
let cluster: Cluster;
let browser: TestBrowser;

beforeAll(async () => {
  s3 = await startS3();
  [cluster, browser] = await Promise.all([startSteadyCluster(s3.flags), TestBrowser.launch()]);
});
afterAll(async () => {
  s3.stop();
  await browser.close();
  await cluster.kill();
});

test("a wiped cluster is restored from its bucket to a point in time", async () => {
  const leader = await cluster.leader();
  const base = cluster.members.find((member) => member !== leader)!.clientUrl;
  const bucket = "s3://backups/console";
  const page = await browser.page([base]);
  const press = (name: string) => clickThrough(page.getByRole("button", { name, exact: true }));
  const follow = (name: string) => clickThrough(page.locator("main").getByRole("link", { name }));
  const schedule = async (destination: string, click = clickThrough) => {
    await page.getByLabel("Schedule", { exact: true }).selectOption("Custom");
    await page.getByLabel("Custom schedule").fill("@yearly");
    await page.getByLabel("Destinations").fill(destination);
    await page.getByLabel("Log archive interval").selectOption("1s");
    await click(page.getByRole("button", { name: "Test and save" }));
  };
  const preview = async (point: string) => {
    await page.getByLabel("Restore to").fill(point);
    await press("Continue");
  };
  const replace = async () => {
    await follow("Replace the whole store, including leases");
    await page.locator("#confirmation").fill("replace");
    await press("Replace the whole store");
    await page.getByRole("button", { name: "Preview undo" }).waitFor();
  };
  const expectEverywhere = async (content: string) => {
    for (const member of cluster.members)
      expect(
        (await (await cluster.etcdctl([member])).ok(["get", "", "--prefix"])).trim().replaceAll("\n", " "),
      ).toBe(content);
  };

  await put(base, "a", "backed-up");
  await visit(page, `${base}/ui/backups`);
  await follow("Schedule backups");
  for (const destinations of ["s3://missing", `${bucket},s3://missing`]) {
    await schedule(destinations, clickRefused);
    expect(await page.locator("#to-problem").innerText()).toContain("the bucket does not exist");
  }
  await schedule(bucket);
  await page.getByText("Up to date").waitFor();
  await press("Back up now");
  await page.locator("#live-job").filter({ hasText: "Done" }).waitFor();
  expect(await accessFindings(page)).toEqual([]);
  await put(base, "b", "archived");
  const moment = await momentBetween();
  await put(base, "b", "mistake");
  await untilArchived(base);
  await press("Test a restore");
  await page.getByText("The hash at revision 4 matches").waitFor();
  expect(await accessFindings(page)).toEqual([]);
  // An open page would reload by itself when its member returns.
  await page.goto("about:blank");

  await cluster.kill();
  for (const { dataDir } of cluster.members) rmSync(dataDir, { recursive: true });
  await Promise.all(cluster.members.map((member) => member.start()));
  // The empty cluster has the id of the lost one, and backs up to the same place.
  await visit(page, `${base}/ui/backups/schedule`);
  await schedule(bucket);
  await page.getByText("Up to date").waitFor();
  await page.getByRole("button", { name: "Preview restore" }).first().waitFor();
  await visit(page, `${base}/ui/restore?from=${bucket}`);
  await preview("2001-01-01 00:00 UTC");
  expect(await page.locator("#point-problem").innerText()).toContain("cannot restore 2001");
  expect(await accessFindings(page)).toEqual([]);
  // Nothing shows that the lost cluster is this one's predecessor, so its series has to be chosen.
  await preview(moment);
  const [, lostSeries] = /(\w+) in the field "Series"/.exec(
    await page.locator("#point-problem").innerText(),
  )!;
  await page.locator("#series").selectOption(lostSeries!);
  await preview(moment);
  await replace();
  await expectEverywhere("a backed-up b archived");

  // The archive goes on behind the replacement.
  await untilArchived(base);
  await put(base, "c", "afterwards");
  await visit(page, `${base}/ui/restore?from=${bucket}`);
  await preview(await momentBetween());
  await page.getByLabel("Include unchanged").check();
  await clickThrough(page.getByRole("button", { name: "Compare" }));
  await page.locator("main table").getByText("c", { exact: true }).waitFor();

  await visit(page, `${base}/ui/backups/stop`);
  await press("Stop backups");
  await page.getByText("No backups are scheduled").waitFor();
  expect((await backupStatus(base)).destinations).toEqual([]);
});
