/**
 * Runs a script with etcd's programs and with Keelson under their names, and compares output, errors and exit code of each
 * line. `{a,b}` makes one line for each word. A line that ends in `# NAME` may differ as {@link knownDifferences} says.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ensureEtcd } from "../tools/etcd";
import { scratchDir } from "../tools/server";
import { programFolder, shell, waitingFunctions } from "./programs";

interface Outcome {
  readonly out: string;
  readonly error: string;
  readonly code: string;
}

interface Difference {
  readonly reason: string;
  /** What must still be the same. */
  readonly same: (outcome: Outcome) => unknown;
  /** Our exit code, where it is another. */
  readonly code?: string;
}

const withoutNumbers = (text: string) =>
  text.replace(/\b[\da-f]{12,}\b|[\d.]+(?:[µm]?s\b| [kM]B)?/g, "N").replace(/([ -])\1+/g, "$1");
const nothing = () => undefined;

/** Go's protobuf library separates fields by one or two spaces, depending on a hash of etcdctl's executable. */
const withOneSpaceInAlarms = (text: string) => text.replace(/^(memberID:\d+) {2}(?=alarm:)/gm, "$1 ");

/** etcdctl 3.7 draws tables with Unicode lines. Keelson keeps the ASCII borders that scripts split on. */
const withAsciiBorders = (latin1: string) =>
  Buffer.from(
    Buffer.from(latin1, "latin1")
      .toString()
      .replaceAll("─", "-")
      .replaceAll("│", "|")
      .replace(/[┌┬┐├┼┤└┴┘]/g, "+"),
  ).toString("latin1");

export const knownDifferences: Readonly<Record<string, Difference>> = {
  numbers: {
    reason: "no difference: ids, times and sizes vary from run to run",
    same: ({ out, error, code }) => [withoutNumbers(out), withoutNumbers(error), code],
  },
  released: {
    reason:
      "etcdctl 3.7 dropped a trailing space and prints null for no events; Keelson keeps its released output",
    same: ({ out, error, code }) => [
      withOneSpaceInAlarms(out).replace(/ $/gm, "").replace('"Events":[]', '"Events":null'),
      error,
      code,
    ],
  },
  help: {
    reason: "help is in our own words; a mistake gets one line with a hint instead of the whole help",
    same: ({ code }) => code,
  },
  cause: {
    reason: "the error names endpoint, cause or fix in a person's words",
    same: ({ out, error, code }) => [out, error === "", code],
  },
  log: {
    reason: "one sentence on standard error instead of etcd's log",
    same: ({ out, code }) => [out, code],
  },
  panic: { reason: "etcdctl crashes; this is wrong input", same: nothing, code: "3" },
  works: { reason: "the original crashes or refuses without need", same: nothing, code: "0" },
  refused: {
    reason: "the original goes on with a wrong variable or a damaged file",
    same: nothing,
    code: "1",
  },
  unknown: {
    reason: "etcdctl calls a lease expired when no server answers, which nobody knows",
    same: nothing,
    code: "2",
  },
};

function expand(line: string): string[] {
  const found = /(?<!\$)\{(?! )([^{}"]*,[^{}"]*)\}/.exec(line);
  return found === null
    ? [line]
    : found[1]!.split(",").flatMap((word) => expand(line.replace(found[0], () => word)));
}

export function scriptLines(name: string): string[] {
  return readFileSync(join(import.meta.dir, "scripts", `${name}.txt`), "utf8")
    .split("\n")
    .filter((line) => line !== "" && !line.startsWith("#"))
    .flatMap(expand);
}

/** All lines run in one shell and one folder. */
async function play(
  lines: readonly string[],
  programs: string,
  variables: Readonly<Record<string, string>>,
): Promise<Outcome[]> {
  const folder = scratchDir("script");
  const steps = lines.map((line, at) => `{ ${line}\n} >.${at}.out 2>.${at}.error; echo -n $? >.${at}.code`);
  await Bun.write(
    join(folder, ".script"),
    ["set -o pipefail", waitingFunctions, ...steps, "kill $(jobs -p) 2>/dev/null"].join("\n"),
  );
  const { error } = await shell(
    ". ./.script",
    { ...variables, PATH: `${programs}:${process.env["PATH"]}` },
    folder,
  );
  if (error.includes("syntax error")) throw new Error(error);
  // As latin1, so that bytes which are not UTF-8 are compared too.
  const read = (at: number, part: string) =>
    readFileSync(join(folder, `.${at}.${part}`), "latin1")
      .replaceAll("\xc2\xb5s", "µs")
      .replace(/^\xe2\x94.*$/gm, withAsciiBorders)
      // The original logs calls that a signal has cancelled. Scripts show such output of background commands too.
      .replace(/^\{"level":"(?:warn|info)".*\n/gm, "");
  return lines.map((_, at) => ({
    out: read(at, "out"),
    error: read(at, "error"),
    code: read(at, "code"),
  }));
}

/** `around` sets up the same world for each of the two runs. Returns the lines that differ. */
export async function differences(
  name: string,
  around: (run: (variables: Readonly<Record<string, string>>) => Promise<void>) => Promise<void>,
): Promise<string[]> {
  const lines = scriptLines(name);
  const original = dirname((await ensureEtcd()).etcdctl);
  const runs: Outcome[][] = [];
  for (const programs of [original, programFolder()])
    await around(
      async (variables) => void runs.push(await play(lines, programs, { ...variables, original })),
    );
  return lines.flatMap((line, at) => {
    const [theirs, ours] = [runs[0]![at]!, runs[1]![at]!];
    const known = / # (\w+)$/.exec(line)?.[1];
    const { same = (outcome: Outcome) => outcome, code = ours.code } =
      known === undefined ? {} : knownDifferences[known]!;
    const hasRun = !ours.out.includes("never: ") && ours.code !== "127";
    if (hasRun && Bun.deepEquals(same(theirs), same(ours)) && code === ours.code) return [];
    return [
      `${line}\n  original: ${JSON.stringify(theirs).slice(0, 1500)}\n  keelson:  ${JSON.stringify(ours).slice(0, 1500)}`,
    ];
  });
}
