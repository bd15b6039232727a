/**
 * Builds the executable: `bun src/build.ts [--target linux-arm64] [--outfile dist/keelson]`. The result is a
 * single file that needs no other, and it reads no configuration from the working directory. The same sources
 * and the same version of Bun give the same bytes, in whatever folder they are built. The checksum is written
 * beside the executable, in the format of `sha256sum -c`.
 */
import { createHash } from "node:crypto";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { parseArgs } from "node:util";
import { messageOf } from "./base/errors";

const root = dirname(import.meta.dir);
/**
 * Maps our target names to Bun's. Both Linux x64 targets use the same Bun build, because it already runs on baseline
 * (x86-64-v2) processors.
 */
const targets = {
  "linux-x64": "bun-linux-x64",
  "linux-x64-baseline": "bun-linux-x64",
  "linux-arm64": "bun-linux-arm64",
  "darwin-x64": "bun-darwin-x64",
  "darwin-arm64": "bun-darwin-arm64",
} as const;

/** Files named "*-worker.ts" run as Workers, so each is an entry point of its own. */
function workerFiles(): string[] {
  return readdirSync(import.meta.dir, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith("-worker.ts"))
    .map((path) => join(import.meta.dir, path))
    .sort();
}

/** In the executable, each is beside the main file, where `deploy/files.ts` reads it. */
function deploymentFolders(): string[] {
  return readdirSync(join(import.meta.dir, "deploy"), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ parentPath, name }) => join(parentPath, name))
    .sort();
}

function fail(reason: string): never {
  process.stderr.write(`build: ${reason}\n`);
  process.exit(2);
}

function readArguments() {
  try {
    return parseArgs({
      options: {
        target: { type: "string" },
        outfile: { type: "string", default: "dist/keelson" },
      },
    });
  } catch (error) {
    return fail(messageOf(error));
  }
}

const { values } = readArguments();
const target = Object.entries(targets).find(([name]) => name === values.target)?.[1];
if (values.target !== undefined && target === undefined) {
  fail(`--target must be one of ${Object.keys(targets).join(", ")}`);
}
const outfile = resolve(root, values.outfile);
if (statSync(outfile, { throwIfNoEntry: false })?.isDirectory()) {
  fail(`--outfile: ${outfile} is a folder; name the file in it`);
}
mkdirSync(dirname(outfile), { recursive: true });
const workers = workerFiles();
const names = workers.map((path) => basename(path));
if (new Set(names).size < names.length) fail("two workers have the same file name");

// The executable contains its own file name. It is built under a fixed name and renamed, so that the bytes do
// not depend on `--outfile`.
const scratch = mkdtempSync(join(dirname(outfile), ".build-"));
const made = join(scratch, "keelson");
try {
  const result = await Bun.build({
    entrypoints: [join(import.meta.dir, "main.ts"), ...workers],
    target: "bun",
    // Output names have no folders, so that "./some-worker.ts" resolves beside the main file in the executable.
    naming: { entry: "[name].[ext]" },
    minify: { whitespace: true, syntax: true },
    sourcemap: "none",
    splitting: true,
    // Without bytecode, parsing the sources would take half of the startup time.
    bytecode: true,
    format: "esm",
    // Two dependencies use `__dirname`. Without this override, the executable would contain a path of the build
    // machine.
    define: { __dirname: '"/"' },
    compile: {
      outfile: made,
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
  for (const log of result.logs) process.stderr.write(`${String(log)}\n`);
  if (result.success) finish(made);
  else process.exitCode = 1;
} finally {
  rmSync(scratch, { recursive: true });
}

function finish(executable: string): void {
  const bytes = readFileSync(executable);
  const checksum = createHash("sha256").update(bytes).digest("hex");
  renameSync(executable, outfile);
  writeFileSync(`${outfile}.sha256`, `${checksum}  ${basename(outfile)}\n`);
  const shown = outfile.startsWith(`${root}/`) ? relative(root, outfile) : outfile;
  const megabytes = (bytes.length / 1e6).toFixed(0);
  process.stdout.write(
    `${shown}: ${megabytes} MB, Bun ${Bun.version}, with ${workers.length} worker(s), SHA-256 ${checksum}\n`,
  );
}
