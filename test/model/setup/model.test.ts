import { expect, test } from "bun:test";
import { byLevel } from "../../tools/level";
import { type Flaw, Model, type Step } from "./model";
import { Judge, type Observed, type Property } from "./properties";
import { Operator } from "./random-steps";

const observe = ({ objects, certified, differing }: Model): Observed => ({
  objects,
  certified: new Set(certified),
  differing,
});

/** Stops at the first step that violates the property `sought`, or any property if `sought` is omitted. */
function search(
  seed: number,
  flaw?: Flaw,
  sought?: Property,
): { violations: object; steps: Step[] } | undefined {
  const model = new Model(seed % 4 === 0 ? 5 : 3, flaw);
  const judge = new Judge(model.members.length, observe(model));
  const steps: Step[] = [];
  for (const step of new Operator(seed, model).steps(80, seed % 3 === 0)) {
    steps.push(step);
    model.take(step);
    judge.see(step, observe(model));
    const isFound = sought === undefined ? judge.violations.size > 0 : judge.violations.has(sought);
    if (isFound) return { violations: Object.fromEntries(judge.violations), steps };
  }
  return undefined;
}

test("the three rules keep every property in random histories", () => {
  for (let seed = 1; seed <= byLevel({ quick: 60, ci: 200, full: 10_000 }); seed++)
    expect(search(seed), `seed ${seed}`).toBeUndefined();
});

const violated: Record<Flaw, Property> = {
  "one member suffices": "a minority's file changes nothing",
  "the agreed file is applied again": "a revocation is undone only by an edit that grants it anew",
  "no rule 2": "what a file removes is gone",
  "no rule 2 within a changed object": "what a file removes is gone",
  "no rule 3": "a revocation is undone only by an edit that grants it anew",
  "keelson apply leaves no trace": "a revocation is undone only by an edit that grants it anew",
  "a password is part of its user": "a revocation is undone only by an edit that grants it anew",
  "a removed issuer rule is deleted": "a file grants nothing but what its edit adds",
  "omitted settings are removed": "an omission keeps root, authentication and backups",
  "a replaced recipient returns": "encryption stays on, and no replaced recipient returns",
  "a removal revokes certificates":
    "without other changes, edits and rollbacks give exactly the file's access",
  "a standby sets users": "on a standby, a file changes no users or roles",
};

/** Few seeds expose these flaws, so the search starts at a seed that is known to do so. */
const firstSeeds: Partial<Record<Flaw, number>> = {
  "a removed issuer rule is deleted": 103,
  "a removal revokes certificates": 55,
};

test.each(Object.entries(violated) as [Flaw, Property][])('the flaw "%s" violates "%s"', (flaw, property) => {
  const seeds = Array.from({ length: 1_000 }, (_, index) => index + (firstSeeds[flaw] ?? 1));
  expect(seeds.some((seed) => search(seed, flaw, property) !== undefined)).toBe(true);
});
