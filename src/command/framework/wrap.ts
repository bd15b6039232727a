/** Breaks a paragraph into lines at spaces. A word longer than `width` is not split, and gets its own line. */
export function wrap(paragraph: string, width: number): string[] {
  const lines: string[] = [];
  for (const word of paragraph.split(" ")) {
    const last = lines.at(-1);
    if (last === undefined || last.length + 1 + word.length > width) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines;
}

/** Formats names and descriptions as two columns, for help texts. A long name gets a line of its own. */
export function describedNames(
  rows: readonly (readonly [name: string, description: string])[],
  nameWidthMax = 30,
): string[] {
  const lineWidth = 80;
  const nameWidth = Math.min(nameWidthMax, Math.max(...rows.map(([name]) => name.length)));
  return rows.flatMap(([name, description]) => {
    const lines = [...(name.length > nameWidth ? [""] : []), ...wrap(description, lineWidth - nameWidth - 4)];
    return lines.map((line, at) => `  ${(at === 0 ? name : "").padEnd(nameWidth)}  ${line}`.trimEnd());
  });
}
