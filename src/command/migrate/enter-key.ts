/** Waits for the Enter key that starts a cut-over. */
import { readFileSync } from "node:fs";

/** For this long after the cut-over prompt, terminal input is ignored. This discards earlier keystrokes. */
const typedAheadMs = 300;

/** Calls `listener` for a line on standard input. The returned function stops reading. */
export function onEnter(listener: () => void): () => void {
  const { stdin } = process;
  const fromMs = stdin.isTTY ? performance.now() + typedAheadMs : 0;
  if (stdin.isTTY && process.platform === "linux" && !isInForeground()) return () => {};
  stdin
    .on("error", () => {})
    .on("data", (data: Buffer) => data.includes("\n") && performance.now() >= fromMs && listener());
  return () => void stdin.destroy();
}

/** Whether this process is in the foreground. A background job is suspended if it reads the terminal. */
function isInForeground(): boolean {
  const [, , group, , , foregroundGroup] = readFileSync("/proc/self/stat", "utf8")
    .split(") ")
    .at(-1)!
    .split(" ");
  return group === foregroundGroup || foregroundGroup === "-1";
}
