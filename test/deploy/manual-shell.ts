/** Runs blocks of "Production setup". */
import { execFile } from "node:child_process";

export interface ShellOptions {
  readonly cwd: string;
  /** The only folders with programs. */
  readonly path: string;
  /** The command that runs `bash`, such as `nsenter`. */
  readonly wrapper?: readonly string[];
}

/** Resolves to standard output. Rejects if a command fails or warns. */
export function runShell(script: string, { cwd, path, wrapper = [] }: ShellOptions): Promise<string> {
  // bash reads ~/.bashrc if its input is a socket, as it is here.
  const [program, ...args] = [...wrapper, "bash", "--norc", "-ec", `PATH=${path}\n${script}`];
  return new Promise((resolve, reject) => {
    execFile(program!, args, { cwd, timeout: 120_000 }, (error, stdout, stderr) => {
      if (error === null && !/warning/i.test(stderr)) resolve(stdout);
      else reject(new Error(`${script}\n${stdout}${stderr}`));
    });
  });
}
