/**
 * Finds valid YAML whose value is probably not what its author meant. These are warnings, because the value may be
 * intended. A warning never contains the value, which may be a secret.
 */
import { isScalar, isSeq, Scalar } from "yaml";

/** Programs that write YAML wrap lines at about 80 columns. */
const wrappedLengthMin = 72;

/**
 * YAML joins the lines of an unquoted value, so a line with wrong indentation silently becomes part of it. A line that
 * is long or ends with a comma was wrapped on purpose. `text` is the whole file.
 */
export function joinedLinesProblem(node: Scalar, text: string): string | undefined {
  const [start, end] = node.range!;
  if (node.type !== Scalar.PLAIN || !text.slice(start, end).includes("\n")) return undefined;
  const continued = text
    .slice(text.lastIndexOf("\n", start) + 1, end)
    .split("\n")
    .slice(0, -1);
  if (continued.every((line) => line.length >= wrappedLengthMin || line.trimEnd().endsWith(",")))
    return undefined;
  return 'the value continues on the next line; check the indentation, and whether that line lacks "- " or ": "';
}

/** What the setting takes. `other` types reject a value of the wrong shape when it is parsed. */
export type Shape = "path" | "list" | "other";

/** `items` are the resolved items of `node` if it is a list, and otherwise `node` alone. */
export function settingProblem(shape: Shape, node: unknown, items: readonly unknown[]): string | undefined {
  const scalars = items.filter((item) => isScalar(item));
  const has = (pattern: RegExp, type?: Scalar.Type): boolean =>
    scalars.some((one) => (type === undefined || one.type === type) && pattern.test(String(one.value)));
  if (shape === "path" && items.length > 1)
    return "takes one path, so the items of the list are joined with commas; specify only one";
  if (shape === "path" && has(/[\t\r\f\v]|\n(?!$)/, Scalar.QUOTE_DOUBLE))
    return "a backslash in double quotes starts an escape sequence; use single quotes";
  if (shape === "path" && (has(/\n(?!\n*$)/) || has(/ /, Scalar.BLOCK_FOLDED)))
    return "takes one path, but the value has several lines or words";
  if (shape === "list" && !isSeq(node) && has(/^-\S/, Scalar.PLAIN))
    return 'the "-" is part of the value; to start a list item, add a space after it';
  return undefined;
}
