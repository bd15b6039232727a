/** The seeds that failed in the past. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type FaultFamily, parseFamilies } from "./options";

interface Regression {
  readonly seed: number;
  readonly seconds: number;
  readonly without: readonly FaultFamily[];
  readonly name: string;
}

/** Reads the lines of `seeds.txt`: the seed, the seconds, the faults to leave out, and what failed. */
export function regressions(): Regression[] {
  return readFileSync(join(import.meta.dir, "seeds.txt"), "utf8")
    .split("\n")
    .filter((line) => /^\d/.test(line))
    .map((line) => {
      const [, seed, seconds, without, name] = /^(\d+) (\d+) (?:without=(\S+) )?(.+)$/.exec(line)!;
      return {
        seed: Number(seed),
        seconds: Number(seconds),
        without: parseFamilies(without) ?? [],
        name: name!,
      };
    });
}
