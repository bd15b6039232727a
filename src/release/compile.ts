/** Compiles a program into one executable. Tests use this too, so that they run what the product's options produce. */
import { readdirSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { isReviewed, omitUnusedModules } from "./compiler-warnings";

const sources = dirname(import.meta.dir);

/** "aot" generates machine code at build time. "jit" embeds bytecode, which the runtime compiles while it runs. */
export type Compiler = "aot" | "jit";

export interface CompileOptions {
  readonly entry: string;
  readonly outfile: string;
  readonly compiler: Compiler;
  /** Another platform than this one. Only "jit" can cross-compile. */
  readonly target?: Bun.Build.CompileTarget | undefined;
  /** How the AOT compiler arranges the code: as in {@link orderFiles}, or so that the program records a new order. */
  readonly order?: "use" | "record";
}

/**
 * These list the functions that `ctl get` and a member run. The compiler places those next to each other, so fewer pages
 * of the executable become resident. Outdated entries are ignored. `test/bench/record-order.ts` writes the files.
 */
export const orderFiles = {
  command: join(import.meta.dir, "order/command.txt"),
  member: join(import.meta.dir, "order/member.txt"),
} as const;

/** Files named "*-worker.ts" run as Workers, so each is an entry point of its own. */
function workerFiles(): string[] {
  const paths = readdirSync(sources, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith("-worker.ts"))
    .map((path) => join(sources, path))
    .sort();
  const names = new Set(paths.map((path) => basename(path)));
  if (names.size < paths.length) throw new Error("two Workers have the same file name");
  return paths;
}

/** In the executable, each is beside the main file, where `deploy/files.ts` reads it. */
function deploymentFolders(): string[] {
  return readdirSync(join(sources, "deploy"), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ parentPath, name }) => join(parentPath, name))
    .sort();
}

/** Throws if the compiler reports an error, or a warning that `compiler-warnings.ts` does not list. */
export async function compile({ entry, outfile, compiler, target, order }: CompileOptions): Promise<void> {
  const result = await Bun.build({
    entrypoints: [entry, ...workerFiles()],
    target: "bun",
    tsconfig: join(import.meta.dir, "tsconfig.build.json"),
    // Output names have no folders, so that "./some-worker.ts" resolves beside the main file in the executable.
    naming: { entry: "[name].[ext]" },
    minify: { whitespace: true, syntax: true },
    sourcemap: "none",
    splitting: true,
    // Without bytecode, parsing the sources would take half of the JIT build's startup time.
    bytecode: compiler === "jit",
    format: "esm",
    plugins: [omitUnusedModules],
    define: {
      // Dependencies use `__dirname`. Without this override, the executable would contain a path of the build machine.
      __dirname: '"/"',
      KEELSON_COMPILER: JSON.stringify(compiler),
    },
    compile: {
      outfile,
      aot: compiler === "aot",
      ...(compiler === "aot" && order === "use" && { aotOrder: Object.values(orderFiles) }),
      ...(order === "record" && { aotRecordOrder: true }),
      disallowCodeGenerationFromStrings: "strict",
      ...(target !== undefined && { target }),
      assets: deploymentFolders(),
      // No configuration files are loaded from the working directory. Otherwise anyone who can write there could change
      // the server's settings or code.
      autoloadBunfig: false,
      autoloadDotenv: false,
      autoloadPackageJson: false,
      autoloadTsconfig: false,
      // `--no-env-file` is redundant with `autoloadDotenv`, but keeps `execArgv` non-empty. With an empty `execArgv`,
      // Bun fails to start if its working directory has been deleted.
      execArgv: ["--no-env-file"],
    },
    throw: false,
  });
  const problems = result.logs
    .filter(({ message, position }) => !isReviewed(message, position?.file ?? ""))
    .map(({ message, position }) => (position ? `${position.file}:${position.line}: ${message}` : message));
  if (!result.success || problems.length > 0) throw new Error(["compilation failed", ...problems].join("\n"));
}
