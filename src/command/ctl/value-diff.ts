/** Prints the difference between two values, line by line. */
import { structuredPatch } from "diff";
import { utf8Text } from "../../base/bytes";
import { plural } from "../../base/text/format";
import { isTerminal, paint } from "../framework/output";
import { yamlOf } from "./kubernetes";
import type { Session } from "./session";

/** Values that differ in more lines than this are printed whole, because the diff algorithm takes quadratic time. */
const editsMax = 2000;

/** Undefined if the key does not exist. */
type Value = Uint8Array | undefined;

/** Whether Kubernetes objects are shown as YAML. By default they are only on a terminal. */
export function decodesObjects({ line, isHex }: Session): boolean {
  return !isHex && (line.given("decode") === undefined ? isTerminal(1) : line.isOn("decode"));
}

/** Kubernetes objects are compared as YAML, unless that is turned off. */
export async function differenceLines(session: Session, before: Value, after: Value): Promise<string[]> {
  const [older, newer] = decodesObjects(session) ? [await yamlOf(before), await yamlOf(after)] : [];
  const lines = plainLines(session, older ?? before, newer ?? after);
  if (lines.length === 0 && older !== undefined)
    lines.push(" no changes other than managedFields or the encoding");
  return lines.map(coloured);
}

function plainLines(session: Session, before: Value, after: Value): string[] {
  const isBinary = (value: Value) =>
    value !== undefined && (value.includes(0) || utf8Text(value) === undefined);
  if (!session.isHex && (isBinary(before) || isBinary(after)))
    return [
      ` binary value: ${plural(before?.length ?? 0, "byte")} before, ${plural(after?.length ?? 0, "byte")} after; pass --hex to show it`,
    ];
  const [older = "", newer = ""] = [before, after].map((value) => value && `${session.bytes(value)}\n`);
  const hunks = structuredPatch("", "", older, newer, "", "", { context: 3, maxEditLength: editsMax })?.hunks;
  const marked = (mark: string, text: string) =>
    text
      .split("\n")
      .slice(0, -1)
      .map((line) => mark + line);
  if (hunks === undefined) return [...marked("-", older), ...marked("+", newer)];
  return hunks.flatMap(({ newStart, lines }) => (newStart > 1 ? [`@@ line ${newStart}`, ...lines] : lines));
}

function coloured(line: string): string {
  if (line.startsWith("+")) return paint("green", line);
  if (line.startsWith("-")) return paint("red", line);
  return paint("dim", line);
}
