/** Set by `npm run test:full`. A file that also runs in CI then adds its slow cases. */
export const isFullLevel = process.env["TEST_LEVEL"] === "full";
