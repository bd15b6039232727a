/** The outcome of a restore is reported on its result page, on later visits, and in the audit log. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { AuditPageJson } from "../../src/rest/operations/access/audit";
import { RestoreClient } from "../tools/restores";
import { type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { type Visited, Visitor } from "./visitor";

let server: Server;
let api: RestoreClient;
let visitor: Visitor;

beforeAll(async () => {
  server = await startKeelson();
  [api, visitor] = [new RestoreClient(server.url), new Visitor(server.url)];
});
afterAll(() => server.kill());

/** Takes a snapshot, opens a preview of it, and returns the preview's API path. */
const openSnapshot = async () => api.open({ snapshot: (await api.run("/snapshots"))["name"] });
const pageOf = (preview: string, page: string) =>
  visitor.get(`/ui/restore/${preview.split("/").at(-1)}/${page}`);

async function confirm(preview: Visited): Promise<Visited> {
  const form = preview.forms.find(({ action }) => /\/(replace|copy)$/.test(action))!;
  return visitor.ended(await visitor.submit(form, { confirmation: "replace" }));
}

test("a restore of the whole store reports the writes that its preview did not show", async () => {
  const preview = await pageOf(await openSnapshot(), "replace");
  await api.put({ late: "1" });
  await api.put({ late: "2" });
  expect((await confirm(preview)).text).toMatch(/2 revisions written after the preview.*Undoing the restore/);
  expect(preview.text).toMatch(/as of revision 1\. The restore also overwrites any later changes/);
  const quiet = await confirm(await pageOf(await openSnapshot(), "replace"));
  expect(quiet.text).not.toContain("after the preview");
});

test("the audit log counts the keys that a restore has deleted", async () => {
  const preview = await openSnapshot();
  await api.put({ "new/1": "1", "new/2": "2", "new/3": "3" });
  expect((await confirm(await pageOf(preview, "copy?newer=delete"))).text).toContain("3 keys deleted");
  const entry = async () => (await api.ok<AuditPageJson>("GET", "/audit?search=Job/copy")).entries[0];
  await until("the outcome is logged", async () => (await entry()) !== undefined);
  expect((await entry())!.detail).toBe("written=0 deleted=3 expired=0 conflicts=0");
});

test("a result outlives its preview", async () => {
  const preview = await openSnapshot();
  await api.put({ extra: "1" });
  const copied = await confirm(await pageOf(preview, "copy?newer=delete"));
  const replaced = await confirm(await pageOf(preview, "replace"));
  await api.send("DELETE", preview);
  for (const [{ url }, outcome] of [
    [copied, /Done.*Keys deleted 1/],
    [replaced, /The whole store was restored.*Preview undo/],
  ] as const) {
    const { title, text } = await visitor.get(url);
    expect(title).toBe("The preview is no longer open");
    expect(text).toMatch(outcome);
    expect(text).not.toContain("not available");
  }
});

test("the result of a restore says that it was undone", async () => {
  const result = await confirm(await pageOf(await openSnapshot(), "replace"));
  const before = /name="before" value="([^"]*)"/.exec(result.html)![1];
  const opened = await visitor.ended(await visitor.submit(result.form("/ui/restore/open"), { before }));
  const undo = await confirm(await visitor.get(opened.links.find((link) => link.includes("/replace"))!));
  expect(undo.text).toContain("The restore was undone");
  const { text } = await visitor.get(result.url);
  expect(text).toContain("This restore was later undone");
  expect(text).not.toContain("Preview undo");
});
