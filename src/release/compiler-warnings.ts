/**
 * A warning of the AOT compiler marks code that may fail or be slow only in the executable, where unit tests do not
 * notice it. So a warning fails the build, unless it is resolved here.
 */
import type { BunPlugin } from "bun";

/**
 * These modules load code by paths that the compiler cannot follow. Keelson calls neither: pino's transports start
 * Workers, and Elysia uses `file-type` to validate uploads.
 */
const unusedModules = /\/node_modules\/(?:pino\/lib\/transport\.js$|file-type\/)/;

export const omitUnusedModules: BunPlugin = {
  name: "omit-unused-modules",
  setup(build) {
    build.onLoad({ filter: unusedModules }, () => ({ contents: "export {};", loader: "js" }));
  },
};

/** The code of the warning for a regular expression that is built at run time. The executable interprets those. */
const interpretedPattern = "TS100058";

/** The places where interpreted regular expressions are fast enough. */
const interpretedPatternPaths: readonly string[] = [
  // These match short texts, such as names, settings and the pages of the manual.
  "/node_modules/@sinclair/typebox/",
  "/node_modules/elysia/",
  "/node_modules/marked/",
  "/node_modules/zod/",
  "/src/command/",
  "/src/console/pages/help-search.tsx",
  "/src/service/status/settings.ts",
  "/src/service/browse/key-search.ts",
];

export function isReviewed(message: string, file: string): boolean {
  return message.includes(interpretedPattern) && interpretedPatternPaths.some((path) => file.includes(path));
}
