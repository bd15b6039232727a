import { expect, test } from "bun:test";
import { auditedRoute } from "./audit-titles";
import { actions } from "./pages";

test("every action that changes something has a title of its own in the audit log", () => {
  const untitled = actions
    .filter(({ path, personal }) => personal !== true && !/\/(?:command|preview|revise|txn)$/.test(path))
    .filter(({ path }) => auditedRoute("POST", path)!.title.startsWith("Submit a form"));
  expect(untitled.map(({ path }) => path)).toEqual([]);
});

test("opening a form is not recorded as its action", () => {
  expect(auditedRoute("GET", "/users/add")?.title).toBe("Open a page in Users");
  expect(auditedRoute("GET", "/keys/export")?.title).toBe("Export keys");
});
