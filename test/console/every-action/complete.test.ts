/** Checks that the test matrix covers every console action and live page. */
import { expect, test } from "bun:test";
import { actions, pages } from "../../../src/console/pages";
import { managedViews, views } from "./live-views";
import { actionOf } from "./row";
import { accessRows } from "./rows/access";
import { backupRows } from "./rows/backups";
import { keyRows } from "./rows/keys";
import { managedRows, memberRows } from "./rows/members";
import { restoreRows } from "./rows/restore";
import { sessionRows } from "./rows/session";
import { storeRows } from "./rows/store";

test("every action has a row, and every row an action", () => {
  const tables = [
    accessRows,
    backupRows,
    keyRows,
    managedRows,
    memberRows,
    restoreRows,
    sessionRows,
    storeRows,
  ];
  const covered = new Set(tables.flatMap(Object.keys).map(actionOf));
  expect(covered).toEqual(new Set(actions.map(({ path }) => path)));
});

test("every page that is live or polls has a view, and every view such a page", () => {
  const polling = ["/keys", "/key", "/watch"];
  const live = pages.filter((page) => page.live === true).map(({ path }) => path);
  expect(new Set(Object.keys({ ...views, ...managedViews }))).toEqual(new Set([...live, ...polling]));
});
