/** True in `npm run test:full`. Test files use it to enable cases that are too slow for CI. */
export const isFullLevel = process.env["TEST_LEVEL"] === "full";

/** The timeout only detects hangs, so it is generous and the same for all tests. */
export function testTimeoutMs(isFull: boolean): number {
  return 1000 * Number(process.env["TEST_TIMEOUT_SECONDS"] ?? (isFull ? 1_500 : 600));
}
