/** Runs the panel of `keelson top` on a terminal. Restores the terminal's state no matter how the command ends. */
import { constants } from "node:os";
import { emitKeypressEvents, type Key } from "node:readline";
import { messageOf } from "../../../base/errors";
import { outputStream } from "../../framework/output";
import { screenFor } from "../../framework/screen";
import type { Panel, Reading } from "./panel";

/** Escape sequences that switch to the terminal's alternate screen, hide the cursor and turn line wrap off. */
const enter = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const leave = "\x1b[?7h\x1b[?25h\x1b[?1049l";

function keysOf(text: string | undefined, { name = "", ctrl, shift, meta, sequence = "" }: Key): string[] {
  if (ctrl === true) return [`ctrl+${name}`];
  // Esc quickly followed by a key is reported as Alt+key.
  if (meta === true && /^.[ -~]$/.test(sequence)) return ["escape", sequence.slice(1)];
  if (name === "tab" && shift === true) return ["shift+tab"];
  return [text !== undefined && /^\P{Cc}$/u.test(text) ? text : name];
}

/** Shows `keelson top` and refreshes it every `intervalMs` until the user quits. Resolves with the exit code. */
export async function runPanel(
  panel: Panel,
  read: () => Promise<Reading>,
  intervalMs: number,
): Promise<number> {
  const { stdin } = process;
  const stdout = outputStream(1);
  const { promise: ended, resolve: end } = Promise.withResolvers<number>();
  let shown = false;
  let turn = 0;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const draw = (): void => {
    if (!shown) return;
    const lines = panel.lines(screenFor("table"), stdout.rows || 24);
    stdout.write(lines.map((line, at) => `\x1b[${at + 1}H\x1b[2K${line}`).join(""));
  };
  const show = (on: boolean): void => {
    if (shown === on) return;
    shown = on;
    stdin.setRawMode(on);
    stdout.write(on ? enter : leave);
    draw();
  };
  const reload = async (): Promise<void> => {
    clearTimeout(timer);
    if (panel.paused) return;
    const own = ++turn;
    const result = await read().catch(messageOf);
    if (own !== turn || panel.paused) return;
    if (typeof result !== "string") panel.reading = result;
    panel.problem = typeof result === "string" ? result : undefined;
    draw();
    timer = setTimeout(reload, intervalMs);
  };
  const press = (key: string): void => {
    if (key === "ctrl+z") {
      show(false);
      // Suspend the process group, as Ctrl+Z does outside raw mode. The call returns after SIGCONT.
      process.kill(0, "SIGTSTP");
      return show(true);
    }
    const wish = panel.press(key);
    if (wish === "quit") end(0);
    else if (wish === "reload") void reload();
    draw();
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    process.once(signal, () => end(128 + constants.signals[signal]));
  process.once("exit", () => show(false));
  stdout.on("resize", draw);
  emitKeypressEvents(stdin);
  stdin.on("keypress", (text: string | undefined, key: Key) => keysOf(text, key).forEach(press));
  stdin.on("end", () => end(0)).on("error", () => end(0));
  show(true);
  timer = setTimeout(reload, intervalMs);
  const exitCode = await ended;
  turn++;
  clearTimeout(timer);
  show(false);
  stdin.destroy();
  return exitCode;
}
