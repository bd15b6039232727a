/**
 * Builds the executable: `bun src/build.ts [--jit] [--target linux-arm64] [--outfile dist/keelson]`. The result is a
 * single file that needs no other, and it reads no configuration from the working directory. The same sources at the
 * same path give the same bytes. The checksum is written beside the executable, in the format of `sha256sum -c`.
 */
import { createHash } from "node:crypto";
import {
  lutimesSync,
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
import { compile } from "./release/compile";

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

function fail(reason: string): never {
  process.stderr.write(`build: ${reason}\n`);
  process.exit(2);
}

function readArguments() {
  try {
    return parseArgs({
      options: {
        jit: { type: "boolean", default: false },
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
// The AOT compiler cannot cross-compile.
const compiler = values.jit || target !== undefined ? "jit" : "aot";
const outfile = resolve(root, values.outfile);
if (statSync(outfile, { throwIfNoEntry: false })?.isDirectory()) {
  fail(`--outfile: ${outfile} is a folder; name the file in it`);
}
mkdirSync(dirname(outfile), { recursive: true });

// The AOT compiler records paths relative to the working directory.
process.chdir(root);

// The executable contains its own file name. It is built under a fixed name and renamed, so that the bytes do
// not depend on `--outfile`.
const scratch = mkdtempSync(join(dirname(outfile), ".build-"));
const made = join(scratch, "keelson");
try {
  if (compiler === "aot") resetTimes(join(import.meta.dir, "deploy"));
  await compile({ entry: join(import.meta.dir, "main.ts"), outfile: made, compiler, target, order: "use" });
  finish(made);
} catch (error) {
  process.stderr.write(`build: ${messageOf(error)}\n`);
  process.exitCode = 1;
} finally {
  rmSync(scratch, { recursive: true });
}

/**
 * The AOT compiler records the modification times of embedded folders and their files, which differ between clones.
 * It also records their paths, so a temporary copy would not help. The times are not restored, because another build
 * may be running.
 */
function resetTimes(folder: string): void {
  const time = new Date("2000-01-01T00:00:00Z");
  for (const path of [".", ...readdirSync(folder, { recursive: true, encoding: "utf8" })])
    lutimesSync(join(folder, path), time, time);
}

function finish(executable: string): void {
  const bytes = readFileSync(executable);
  const checksum = createHash("sha256").update(bytes).digest("hex");
  renameSync(executable, outfile);
  writeFileSync(`${outfile}.sha256`, `${checksum}  ${basename(outfile)}\n`);
  const shown = outfile.startsWith(`${root}/`) ? relative(root, outfile) : outfile;
  const megabytes = (bytes.length / 1e6).toFixed(0);
  process.stdout.write(
    `${shown}: ${megabytes} MB, Bun ${Bun.version}, ${compiler.toUpperCase()} build, SHA-256 ${checksum}\n`,
  );
}
