/** What the release scripts share: running other programs, and reporting a refusal in one line. */
import { existsSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { messageOf } from "../base/errors";
import { ReleaseError } from "./plan";

export const repositoryDirectory = join(import.meta.dir, "../..");

/** Runs a program in the repository and returns its output. Its progress and errors go to the terminal. */
export function run(command: readonly string[]): string {
  const [program = "", ...words] = command;
  if (Bun.which(program) === null) throw new ReleaseError(`${program} is not installed`);
  const child = Bun.spawnSync([program, ...words], { cwd: repositoryDirectory, stderr: "inherit" });
  if (!child.success) throw new ReleaseError(`${command.join(" ")} failed`);
  return child.stdout.toString();
}

export function required(flag: string, value: string | undefined): string {
  if (value === undefined) throw new ReleaseError(`${flag} is required; see src/release/README.md`);
  return value;
}

/** Reads a file that an earlier step of the release has made. */
export function readInput(directory: string, name: string): Buffer {
  const path = resolve(repositoryDirectory, directory, name);
  if (!existsSync(path)) throw new ReleaseError(`${path} does not exist; see src/release/README.md`);
  return readFileSync(path);
}

export function runScript(main: () => void): void {
  try {
    main();
  } catch (error) {
    const isBadFlag = error instanceof TypeError && "code" in error;
    if (!(error instanceof ReleaseError) && !isBadFlag) throw error;
    process.stderr.write(`release: ${messageOf(error)}\n`);
    process.exitCode = 2;
  }
}
