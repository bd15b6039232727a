/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import { Watchers } from "./watchers";
import { WriterName } from "./writer";

test("the page does not report zero watchers while a member is unreachable", () => {
  expect((<Watchers found={{ watches: 0, clients: [], silent: [] }} />).text).toContain(
    "No clients are watching",
  );
  const { text } = <Watchers found={{ watches: 0, clients: [], silent: ["m3"] }} />;
  expect(text).not.toContain("No clients are watching");
  expect(text).toContain("no response from m3");
});

test("a user name cannot hide or reverse the address that follows it", () => {
  const { text } = <WriterName writer={{ user: "<b>\u202eroot", address: "192.0.2.1", by: "client" }} />;
  expect(text).not.toMatch(/<b>|\u202e/);
  expect(text).toContain("192.0.2.1");
});
