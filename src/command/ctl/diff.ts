/** `ctl diff`: prints the differences under a prefix between two points in history. */
import { isTerminal, paint, print, printLines } from "../framework/output";
import { type Report, withProgress } from "../framework/progress";
import { type Change, changesBetween, pointsOf } from "./comparison";
import { goJson } from "./go-json";
import type { Session } from "./session";
import { differenceLines } from "./value-diff";

export async function diff(session: Session): Promise<void> {
  const [name] = session.exactly(1, 'diff requires exactly one prefix; pass "" for all keys');
  session.requireFormat("simple", "json");
  const scope = { name, isPrefix: true };
  const points = await pointsOf(session, scope);
  const keysOnly = session.line.isOn("keys-only");
  const isJson = session.format() === "json";
  // Delay printing the start of the JSON until keys have been read. If a revision is unreadable, nothing is printed.
  let opening = `{"from":${points[0].revision},"to":${points[1].revision},"changes":[`;
  const show = async (change: Change): Promise<void> => {
    const { type, key, before, after } = change;
    // Only values are shown, so a change of the lease alone is left out.
    if (before && after && Buffer.compare(before.value, after.value) === 0) return;
    if (isJson) print((opening || ",") + goJson(keysOnly ? { type, key } : change));
    else
      printLines([
        paint("bold", `${type} ${session.bytes(key)}`),
        ...(keysOnly ? [] : await differenceLines(session, before?.value, after?.value)),
      ]);
    opening = "";
  };
  let reportToBar: Report | undefined;
  const report = (done: number, total: number) =>
    reportToBar?.(done, total, `${Math.floor((100 * done) / total)} % compared`);
  const changes = changesBetween(session, scope, points, report);
  const withBar = <Result>(work: () => Promise<Result>, isHidden: boolean) =>
    isHidden ? work() : withProgress((own) => ((reportToBar = own), work()));
  // A progress bar would garble output on the same terminal. There it is shown only while no difference is printed.
  const sharesTerminal = isTerminal(1);
  await withBar(async () => {
    for (;;) {
      const { value } = await withBar(() => changes.next(), !sharesTerminal);
      if (value === undefined) return;
      await show(value);
    }
  }, sharesTerminal);
  if (isJson) print(`${opening}]}\n`);
}
