/** Entry point of `keelson ctl`. Also used when the executable is invoked as `etcdctl`. */
import { runProgram } from "./program";
import { Session } from "./session";
import { ctlTree } from "./tree";

/** Runs a ctl command, then exits. Without the exit, watches, stdin or pending connections keep the process alive. */
export async function runCtl(words: readonly string[], name = "keelson ctl"): Promise<never> {
  const exitCode = await runProgram(name, ctlTree, words, async (line, isLink) => {
    const session = new Session(line, isLink);
    session.readVariables();
    try {
      await line.command.run!(session);
    } catch (error) {
      throw session.explained(error);
    }
    session.warnOfProblems();
  });
  return process.exit(exitCode);
}
