/** Reads constants, and the comments of declarations, from the text of source files. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** @param path relative to `src/` */
export const sourceText = (path: string): string => readFileSync(join(import.meta.dir, "..", path), "utf8");

/** The value of a constant that is a product of numbers and powers, such as `16 * 1024 ** 2`. */
export function constantOf(path: string, name: string): number {
  const found = new RegExp(`^(?:export )?const ${name} = ([\\d_ *.]+);`, "m").exec(sourceText(path));
  if (found === null) throw new Error(`src/${path} has no numeric constant ${name}`);
  return found[1]!
    .replaceAll("_", "")
    .split(" * ")
    .map((factor) => factor.split(" ** ").map(Number))
    .reduce((product, [base, exponent = 1]) => product * base! ** exponent, 1);
}

/** The strings of a constant array, or the keys of a constant object, each with its doc comment. */
export function documentedMembers(path: string, name: string): [member: string, comment: string][] {
  const body = new RegExp(`^(?:export )?const ${name}\\b.* = [[{]\\n([^]*?)^[\\]}]`, "m").exec(
    sourceText(path),
  );
  if (body === null) throw new Error(`src/${path} has no list ${name}`);
  const members = body[1]!.matchAll(/(?:^ {2}\/\*\*([^]*?)\*\/\n)?^ {2}"?([\w-]+)"?[:,]/gm);
  return Array.from(members, ([, comment, member]) => {
    if (comment === undefined) throw new Error(`${member} in ${name} of src/${path} needs a doc comment`);
    return [member!, comment.replaceAll(/\s*\n\s*\*? ?/g, " ").trim()];
  });
}
