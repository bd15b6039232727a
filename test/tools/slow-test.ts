import { test } from "bun:test";
import { isQuickLevel } from "./level";

type DeclareTest = ((title: string, body: () => void | Promise<unknown>) => void) & Pick<typeof test, "each">;

const ignore = (): void => {};
// `test.skipIf` would report the test as skipped, and CI counts a skipped test as failed.
const undeclared = Object.assign(() => {}, { each: () => ignore }) as unknown as DeclareTest;

/** Declares a test that runs in CI, but not in `npm test`. For a randomized test, prefer fewer iterations with `byLevel`. */
export const slowTest: DeclareTest = isQuickLevel ? undeclared : test;
