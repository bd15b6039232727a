/** Runs shell blocks of the manual in which a comment such as `# → hello` shows a part of a command's output. */

export interface Step {
  readonly command: string;
  /** What its output must contain. */
  readonly expected: string | undefined;
}

/** Splits a block into commands. One continues on the next line after a backslash, and inside single quotes. */
export function stepsOf(script: string): Step[] {
  const found: Step[] = [];
  let command = "";
  for (const line of script.split("\n")) {
    if (command === "" && /^\s*(?:#.*)?$/.test(line)) continue;
    const [, text = "", expected] = /^(.*?)(?:\s+# → (.*))?$/.exec(line)!;
    command += `${text}\n`;
    if (text.endsWith("\\") || (command.match(/'/g) ?? []).length % 2 === 1) continue;
    found.push({ command: command.trimEnd(), expected });
    command = "";
  }
  return found;
}

/** Returns one script, because later commands use the variables of earlier ones. A separator follows each output. */
export function scriptOf(steps: readonly Step[]): string {
  return steps.map(({ command }, at) => `${command}\necho; echo "=== ${at}"`).join("\n");
}

/** Compares the output of {@link scriptOf} with the comments, and describes each difference. */
export function undocumentedOutputs(steps: readonly Step[], stdout: string): string[] {
  const outputs = stdout.split(/=== \d+\n/).slice(0, -1);
  return steps.flatMap(({ command, expected = "" }, at) =>
    outputs[at]?.includes(expected) === true
      ? []
      : [`${command}\nshould print: ${expected}\nbut printed: ${outputs[at] ?? "(it did not finish)"}`],
  );
}
