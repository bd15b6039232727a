/** The test level controls how many cases a test file runs. `test/README.md` lists the level of each command. */

const levels = ["quick", "ci", "full"] as const;
export type Level = (typeof levels)[number];

function levelOf(name: string): Level {
  const found = levels.find((one) => one === name);
  if (found === undefined) throw new Error(`invalid TEST_LEVEL "${name}": use one of ${levels.join(", ")}`);
  return found;
}

/** Defaults to "ci", so that plain `bun test FILE` reproduces a CI failure. */
const level = levelOf(process.env["TEST_LEVEL"] || "ci");

/** True in `npm test`. */
export const isQuickLevel = level === "quick";

/** True in `npm run test:full`. Test files use it to enable long randomized tests and more versions of other programs. */
export const isFullLevel = level === "full";

/** Chooses a value, such as a number of seeds, for the current level. The full level defaults to the value for CI. */
export function byLevel<Value>(values: { quick: Value; ci: Value; full?: Value }): Value {
  return values[level] ?? values.ci;
}

/** The timeout only detects hangs, so it is generous and the same for all tests. */
export function testTimeoutMs(isFull: boolean): number {
  return 1000 * Number(process.env["TEST_TIMEOUT_SECONDS"] ?? (isFull ? 1_500 : 600));
}
