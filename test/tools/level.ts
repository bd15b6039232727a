/** True in `npm run test:full`. Test files use it to enable cases that are too slow for CI. */
export const isFullLevel = process.env["TEST_LEVEL"] === "full";
