/** The number of passed, failed and skipped tests of a run, and the failures. */
export interface Tally {
  passed: number;
  failed: number;
  skipped: number;
  /** One text for each failed test, with its file, its name and its error. */
  failures: string[];
}

export function emptyTally(): Tally {
  return { passed: 0, failed: 0, skipped: 0, failures: [] };
}

/** Adds the numbers and failures of `more` to `total`. */
export function addTally(total: Tally, more: Tally): void {
  total.passed += more.passed;
  total.failed += more.failed;
  total.skipped += more.skipped;
  total.failures.push(...more.failures);
}

const entities: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };

function textOf(xml: string): string {
  return xml.replace(/&(?:#(\d+)|#x([0-9a-f]+)|(\w+));/gi, (whole, decimal, hex, name) => {
    if (decimal !== undefined) return String.fromCodePoint(Number(decimal));
    if (hex !== undefined) return String.fromCodePoint(Number.parseInt(hex, 16));
    return entities[name] ?? whole;
  });
}

function attribute(element: string, name: string): string {
  return textOf(new RegExp(`^<\\w+[^>]*\\s${name}="([^"]*)"`).exec(element)?.[1] ?? "");
}

/** Counts the tests in a JUnit report of `bun test`. */
export function tallyOf(report: string): Tally {
  const tally = emptyTally();
  for (const [testcase] of report.matchAll(/<testcase\b[^>]*?(?:\/>|>[\s\S]*?<\/testcase>)/g)) {
    const failure = /<(?:failure|error)\b[^>]*?(?:\/>|>([\s\S]*?)<\/(?:failure|error)>)/.exec(testcase);
    if (failure !== null) {
      tally.failed++;
      const name = [attribute(testcase, "classname"), attribute(testcase, "name")].filter(
        (part) => part !== "",
      );
      const said = textOf(failure[1] ?? "").trim() || attribute(failure[0], "message");
      tally.failures.push(`${attribute(testcase, "file")}: ${name.join(" > ")}\n${said}`);
    } else if (/<skipped\b/.test(testcase)) {
      tally.skipped++;
    } else {
      tally.passed++;
    }
  }
  return tally;
}

export interface TestName {
  readonly file: string;
  /** The title of the test itself, without those of the enclosing `describe` blocks. */
  readonly title: string;
}

/** Lists the tests in a JUnit report of `bun test`, including the skipped ones. */
export function testNamesOf(report: string): TestName[] {
  return Array.from(report.matchAll(/<testcase\b[^>]*>/g), ([testcase]) => ({
    file: attribute(testcase, "file"),
    title: attribute(testcase, "name"),
  }));
}
