import { expect, test } from "bun:test";
import { topics } from "../manual";
import { searchManual } from "./manual";
import { fieldOf, keyOf, scoreOf, searchOf } from "./matching";

const hrefsFor = async (text: string) => (await searchManual(searchOf(text))).map(({ href }) => href);

test.each([
  ["RBAC", "access"],
  ["point-in-time", "restore"],
  ["Point in time", "restore"],
  ["failover", "members"],
  ["fail-over", "members"],
  ["encryption", "encryption"],
  ["Grafana", "monitoring"],
  ["Helm", "helm"],
  ["quorum", "members"],
  ["troubleshooting", "troubleshooting"],
])("a search for %s finds %s first", async (text, name) => {
  expect((await hrefsFor(text))[0]).toBe(`/ui/help/${name}`);
});

test.each([
  ["forgot root password", "troubleshooting#the-root-password-is-lost"],
  ["out of memory", "troubleshooting#a-member-runs-out-of-memory"],
  ["split brain", "troubleshooting#peers-have-other-data"],
  ["clone production", "backups#start-a-test-cluster"],
])("a search for %s finds the section %s first", async (text, section) => {
  expect((await hrefsFor(text))[0]).toBe(`/ui/help/${section}`);
});

test("each title and keyword finds its own page first", async () => {
  const misses: string[] = [];
  for (const { name, text, keywords } of topics) {
    for (const words of [text.title, ...keywords.split(",")])
      if ((await hrefsFor(words))[0] !== `/ui/help/${name}`) misses.push(`${name}: ${words}`);
  }
  expect(misses).toEqual([]);
});

test("a heading ranks above text, and every hit links to a heading that exists", async () => {
  const hits = await searchManual(searchOf("keelson doctor"));
  const inTitle = hits.map(({ title }) => /doctor/i.test(title));
  expect(inTitle.slice(0, 3)).toContain(true);
  expect(inTitle.at(-1)).toBe(false);
  for (const { topic, href } of hits.filter((hit) => hit.href.includes("#")))
    expect(topic.text.body.text).toContain(`id="${href.split("#")[1]}"`);
});

test.each([
  ["Prefixes", "a protected prefix"],
  ["policy", "two POLICIES"],
  ["lease", "Leases"],
  ["roll back", "automatic rollback"],
  ["readonly", "read-only"],
  ["--quota-backend-bytes", "QUOTA_BACKEND_BYTES"],
  ["how to restore a backup", "backups are restored"],
  ["encrypted", "encryption"],
])("%j matches %j", (search, text) => {
  expect(scoreOf(searchOf(search), [[fieldOf(text), 1]])).toBeGreaterThan(0);
});

test("all words must match, at the start of a word", async () => {
  expect(scoreOf(searchOf("lease lock"), [[fieldOf("release lock"), 1]])).toBe(0);
  expect([await hrefsFor("(*"), await hrefsFor("backup ".concat("x".repeat(8_000)))]).toEqual([[], []]);
  expect(keyOf("Point-in-time restores")).toBe(keyOf("point in time restore"));
});

test("no two pages have the same name", () => {
  expect(new Set(topics.map(({ name }) => name)).size).toBe(topics.length);
});
