import { expect, test } from "bun:test";
import { entries, entryOf, permittedTabs, sectionNames, shortcutsOf } from "./navigation";
import { findPage } from "./routes";

test("the menu has at most 15 entries, which cover every section except the command history", () => {
  expect(entries.length).toBeLessThanOrEqual(15);
  expect(sectionNames.filter((section) => entryOf(section) === undefined)).toEqual(["script"]);
});

test("Restore has a menu entry of its own", () => {
  expect(entryOf("restore")).toMatchObject({ text: "Restore", tabs: ["restore"] });
});

test("every section has its own shortcut", () => {
  expect(new Set(shortcutsOf(() => true).map(({ letter }) => letter)).size).toBe(sectionNames.length);
});

test("an entry and its shortcut lead to the first tab that the user may open", () => {
  const mayOpen = (href: string): boolean => href === "/ui/moments";
  expect(permittedTabs(entryOf("backups")!, mayOpen)).toEqual(["moments"]);
  expect(permittedTabs(entryOf("users")!, mayOpen)).toEqual([]);
  expect(shortcutsOf(mayOpen)).toEqual([
    { text: "Backups", letter: "b", href: "/ui/moments" },
    { text: "Moments", letter: "n", href: "/ui/moments" },
  ]);
});

/** Users have these in bookmarks and runbooks. */
const releasedPaths = `
  / /account /activity /audit /backups /backups/list /backups/schedule /backups/stop /help /help/:topic /jobs/:id
  /key /key/delete /key/edit /key/history /key/new /key/restore /key/value /keys /keys/compare /keys/copy /keys/delete
  /keys/export /keys/import /keys/rename /keys/selected /keys/stamp /leases /leases/:id /leases/:id/revoke /leases/new
  /locks /login /members /members/:id /members/:id/lead /members/:id/promote /members/:id/remove /members/:id/replace
  /members/add /metrics /moment /moment/delete /moment/key /moment/value /moments /palette /protected /restore
  /restore/:id /restore/:id/copy /restore/:id/key /restore/:id/progress /restore/:id/replace /restore/:id/value
  /restores/:id/confirm /role /role/delete /roles /rollbacks /script /snapshots /snapshots/:name
  /snapshots/:name/content /snapshots/:name/delete /space /space/compact /space/compact/gain /space/defragment /txn
  /user /user/delete /users /users/add /users/disable /users/enable /users/test /watch`
  .trim()
  .split(/\s+/);

test("every released page is still at its URL", () => {
  expect(releasedPaths.map((path) => findPage(path)?.route.path)).toEqual(releasedPaths);
});
