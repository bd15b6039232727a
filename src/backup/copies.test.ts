import { expect, test } from "bun:test";
import type { Progress, Records, Standing } from "../state/backup-records";
import type { Lineage } from "../state/lineage";
import { firstStanding, runsOnCopies, sitesOf, type VoterSite } from "./copies";

const recorded: Progress = {
  series: "s",
  beganAtMs: 0,
  directories: { a: "1", b: "2", c: "3" },
  machines: { a: "A", b: "B", c: "" },
};
const at = (member: string, directory: string, machine = member.toUpperCase()): VoterSite => ({
  member,
  hasResponded: true,
  site: { directory, machine },
});
const down = (member: string): VoterSite => ({ member, hasResponded: false });

test.each<[string, VoterSite[], boolean | undefined]>([
  ["nothing has changed", [at("a", "1"), at("b", "2"), at("c", "3")], false],
  ["two members have moved", [at("a", "7"), at("b", "8"), at("c", "3")], false],
  ["all directories are copies", [at("a", "7"), at("b", "8"), at("c", "9")], true],
  ["two directories are copies, and the third member is down", [at("a", "7"), at("b", "8"), down("c")], true],
  ["one copy was forced to continue alone", [at("b", "8")], true],
  ["the disk was cloned to another machine", [at("a", "1", "other")], true],
  ["a member now runs in a container", [at("a", "1", "")], false],
  ["a member has left its container", [at("c", "3")], false],
  ["no site was recorded", [at("d", "4"), at("e", "5"), down("f")], false],
  ["no site was recorded, and only the leader responds", [at("d", "4"), down("e"), down("f")], undefined],
  ["only a voter without a recorded site responds", [down("a"), down("b"), at("d", "4")], undefined],
  ["only the site of a copied member was recorded", [at("a", "7"), at("d", "4"), at("e", "5")], true],
  ["the same, while a member is down", [at("a", "7"), at("d", "4"), down("e")], undefined],
  ["the others of a moved member do not respond", [at("a", "7"), down("b"), down("c")], undefined],
  ["a member does not report its site", [at("a", "7"), { member: "b", hasResponded: true }], false],
])("copy or original: %s", (_, voters, isCopy) => {
  expect(runsOnCopies([recorded], voters)).toBe(isCopy);
});

test("the outdated sites of a former destination do not make a copy", () => {
  const moved = [at("a", "7"), at("b", "8"), down("c")];
  const current = { ...recorded, ...sitesOf(recorded, moved) };
  expect(current.directories).toEqual({ a: "7", b: "8", c: "3" });
  expect(runsOnCopies([recorded, current], moved)).toBe(false);
});

const restored = { source: "/a", series: "s", backup: "b", revision: 1, time: "", newRevision: 2 };

test.each<[string, Partial<Lineage> | undefined, Standing | undefined, Standing | undefined]>([
  ["a new cluster", undefined, undefined, undefined],
  [
    "a snapshot, at the original's destination",
    { isCopy: true, foreignDestinations: ["/a"] },
    undefined,
    "copy",
  ],
  ["a snapshot, elsewhere", { isCopy: true, foreignDestinations: ["/b"] }, undefined, "unchecked-copy"],
  ["copied directories, elsewhere", undefined, "copy", "unchecked-copy"],
  ["a recovery", { isCopy: false, restored }, undefined, "recovered"],
  ["the recovery of a copy", { isCopy: false, restored, foreignDestinations: ["/a"] }, undefined, "copy"],
])("the first series of %s", (_, lineage, other, standing) => {
  const records = { list: () => [{ value: { ...recorded, standing: other } }] } as unknown as Records;
  expect(
    firstStanding("/a", {
      lineage: lineage && { ancestors: [], ...lineage },
      namedRecords: records,
      standby: { active: undefined },
    }),
  ).toBe(standing);
});

test("a standby's first series waits for the leases at its destination", () => {
  const namedRecords = { list: () => [] } as unknown as Records;
  expect(firstStanding("/a", { lineage: undefined, namedRecords, standby: { active: {} } })).toBe(
    "recovered",
  );
});
