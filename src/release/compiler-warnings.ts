/**
 * A warning of the AOT compiler marks code that may fail or be slow only in the executable, where unit tests do not
 * notice it. So a warning fails the build, unless it is resolved here.
 */
import type { BunPlugin } from "bun";

/**
 * Keelson calls neither of these modules. pino's transports start Workers by paths that the compiler cannot follow.
 * `file-type`, with which Elysia validates uploads, indirectly requires an optional package that is not installed.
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

/**
 * The files in which interpreted regular expressions are fast enough. They can take ten times as long as compiled ones,
 * so before you add a file, measure its longest text with a pattern that almost matches everywhere.
 */
export const interpretedPatternFiles: readonly string[] = [
  // The patterns of our schemas, which match IDs, numbers and names.
  "node_modules/@sinclair/typebox/build/esm/errors/errors.mjs",
  "node_modules/@sinclair/typebox/build/esm/type/clone/value.mjs",
  "node_modules/@sinclair/typebox/build/esm/type/guard/type.mjs",
  "node_modules/@sinclair/typebox/build/esm/value/check/check.mjs",
  "node_modules/@sinclair/typebox/build/esm/value/clean/clean.mjs",
  "node_modules/@sinclair/typebox/build/esm/value/default/default.mjs",
  "node_modules/@sinclair/typebox/build/esm/value/transform/decode.mjs",
  "node_modules/@sinclair/typebox/build/esm/value/transform/encode.mjs",
  // Elysia and its OpenAPI plugin import these for code generation and validation, which Keelson does not use.
  "node_modules/@sinclair/typebox/build/esm/compiler/compiler.mjs",
  "node_modules/elysia/dist/sucrose.mjs",
  "node_modules/elysia/dist/type-system/format.mjs",
  "node_modules/zod/v3/types.js",
  // These read only the manual.
  "node_modules/marked/lib/marked.esm.js",
  "src/console/pages/help-search.tsx",
  // These find a name in the environment file or in a path.
  "src/command/init/service/environment-file.ts",
  "src/service/deployment/settings.ts",
  // The prefilter reads keys and values of any size, but matches only a few bytes.
  "src/service/browse/key-search.ts",
];

export function isReviewed(message: string, file: string): boolean {
  return (
    message.includes(interpretedPattern) && interpretedPatternFiles.some((path) => file.endsWith(`/${path}`))
  );
}
