/** Runs the user's command for `watch`, `lock` and `elect`. */
import { Failure } from "../framework/failure";
import { exit } from "./failure";
import { quote } from "../framework/go-text";

const signalWords: Readonly<Record<string, string>> = {
  SIGHUP: "hangup",
  SIGINT: "interrupt",
  SIGQUIT: "quit",
  SIGABRT: "aborted",
  SIGKILL: "killed",
  SIGSEGV: "segmentation fault",
  SIGPIPE: "broken pipe",
  SIGTERM: "terminated",
};

/**
 * Runs a command without stdin, as etcdctl does. If the exit code is not 0, throws a {@link Failure} with that code.
 * `onStart` gets the process ID.
 */
export async function runChild(
  command: readonly string[],
  variables: Readonly<Record<string, string>>,
  onStart?: (pid: number) => void,
): Promise<void> {
  const [program = ""] = command;
  if (!program.includes("/") && Bun.which(program) === null)
    throw new Failure(exit.error, `exec: ${quote(program)}: executable file not found in $PATH`);
  const child = Bun.spawn([...command], {
    env: { ...process.env, ...variables },
    stdio: ["ignore", "inherit", "inherit"],
  });
  onStart?.(child.pid);
  const exitCode = await child.exited;
  if (child.signalCode !== null)
    throw new Failure(255, `signal: ${signalWords[child.signalCode] ?? child.signalCode}`);
  if (exitCode !== 0) throw new Failure(exitCode, `exit status ${exitCode}`);
}

/** Makes SIGINT and SIGTERM abort the returned `AbortSignal` instead of ending the process. */
export function catchInterrupts(): AbortSignal {
  const interrupts = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"])
    process.on(name, () => interrupts.abort(new Error("context canceled")));
  return interrupts.signal;
}
