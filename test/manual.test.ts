/** What the README and the manual say, held against the product where a program can. */
import { expect, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { slugOf } from "../src/console/components/markdown";
import { topicPath, topics } from "../src/console/manual";
import { manualIndex } from "../src/console/manual-index";
import { Glob } from "bun";
import { CertificateFolder } from "../src/command/certs/folder";
import { parseTopLevel } from "../src/command/top-level";
import { readImport } from "../src/bulk/files/import-file";
import { keelsonVersion } from "../src/base/version";
import { executableName, releaseTargets } from "../src/release/plan";
import { scenarios } from "./bench/profiles";
import { repositoryDir } from "./tools/install";
import { manualBlock, manualPages, markedBlocks, pageText } from "./tools/manual";
import { scratchDir } from "./tools/server";

const ownPages = ["CHANGELOG.md", ...manualPages.filter((page) => page !== "README.md")];

test("every page of the manual is in the console, and in the index that the README links to", () => {
  expect(topics.map(topicPath).sort()).toEqual([...ownPages]);
  for (const topic of topics) expect(topic.text.source).toBe(pageText(topicPath(topic)));
  expect(pageText("web/docs/README.md"), "run npm run generate").toBe(manualIndex());
  for (const page of ownPages) expect(manualIndex()).toContain(`](${relative("web/docs", page)})`);
  expect(pageText("README.md")).toContain("](web/docs/README.md)");
});

const notes = ["*.md", ".github/*.md", "src/**/*.md", "test/**/*.md", "web/**/*.md"].flatMap((pattern) => [
  ...new Glob(pattern).scanSync({ cwd: repositoryDir, dot: true }),
]);

const withoutBlocks = (page: string): string => pageText(page).replaceAll(/```[\s\S]*?```/g, "");

function linksOf(page: string): { target: string; anchor: string | undefined }[] {
  const text = withoutBlocks(page).replaceAll(/`[^`\n]*`/g, "");
  return [...text.matchAll(/\]\((?!https?:)([^)#]*)(?:#([^)]*))?\)/g)].map(([, target, anchor]) => ({
    target: target === "" ? basename(page) : target!,
    anchor,
  }));
}

/** GitHub drops punctuation where the console writes a hyphen. A link into the manual must work in both. */
function hasAnchor(page: string, anchor: string): boolean {
  return [...withoutBlocks(page).matchAll(/^#+ (.*)/gm)].some(
    ([, heading = ""]) =>
      heading
        .toLowerCase()
        .replaceAll(/[^\p{L}\p{N}_ -]/gu, "")
        .replaceAll(" ", "-") === anchor &&
      (!ownPages.includes(page) || slugOf(heading) === anchor),
  );
}

test("every link between files of the repository leads to an existing file and heading", () => {
  expect(notes.length).toBeGreaterThan(40);
  const broken = notes.flatMap((page) =>
    linksOf(page)
      .filter(({ target, anchor }) => {
        const path = join(dirname(page), target);
        if (target.startsWith("/") || !existsSync(join(repositoryDir, path))) return true;
        return anchor !== undefined && !hasAnchor(path, anchor);
      })
      .map(({ target, anchor }) => `${page}: ${target}${anchor === undefined ? "" : `#${anchor}`}`),
  );
  expect(broken).toEqual([]);
});

test("every link from the program into the manual leads to an existing page and heading", () => {
  const paths = new Map(topics.map((topic) => [topic.name, topicPath(topic)]));
  const links = [...new Glob("src/**/*.{ts,tsx,yaml,yml,json,txt,tpl}").scanSync(repositoryDir)]
    .filter((path) => !/\.test\.tsx?$/.test(path))
    .flatMap((path) =>
      [
        ...pageText(path).matchAll(
          /(?:\/ui\/help|web\/docs)\/(?!images\/)([a-z][a-z-]*)(?:\.md)?(?:#([\w-]+))?/g,
        ),
      ].map(([link, name, anchor]) => ({ path, link, page: paths.get(name!), anchor })),
    );
  expect(links.length).toBeGreaterThan(40);
  const broken = links.filter(
    ({ page, anchor }) => page === undefined || (anchor !== undefined && !hasAnchor(page, anchor)),
  );
  expect(broken.map(({ path, link }) => `${path}: ${link}`)).toEqual([]);
});

test("every marked block is run by a test that names its mark", () => {
  const tests = [...new Glob("test/**/*.test.ts").scanSync(repositoryDir)].map(pageText).join("\n");
  const marks = new Set(manualPages.flatMap(markedBlocks).map(({ mark }) => mark));
  expect([...marks].filter((mark) => !tests.includes(`"${mark}"`))).toEqual([]);
});

/** The program's command lines in blocks of shell, with what a shell would put in their place. */
function commandLines(page: string): string[][] {
  return [...pageText(page).matchAll(/^ *```sh\n([\s\S]*?)^ *```$/gm)]
    .flatMap(([, block]) => {
      const members = /^members=(.*)$/m.exec(block!)?.[1] ?? "";
      return block!
        .replaceAll("$members", members)
        .replaceAll('"$data"', "data")
        .replaceAll(/\\\n */g, "")
        .split("\n");
    })
    .map((line) =>
      /^\s*(?:keelson|\.\/dist\/keelson|npx keelson|npm start --)(?: (.*?))?(?:\s+[#>&].*)?$/.exec(line),
    )
    .filter((found) => found !== null)
    .map(([, words = ""]) =>
      words
        .replaceAll(/\$\{?n\}?/g, "1")
        .split(/\s+/)
        .filter((word) => word !== ""),
    );
}

test("no example listens on an ephemeral port, which an outgoing connection may have taken", () => {
  const firstEphemeralPort = 32_768;
  const urls = manualPages
    .flatMap(commandLines)
    .flatMap((words) => words.filter((_, at) => words[at - 1]?.startsWith("--listen-")));
  expect(urls).not.toEqual([]);
  expect(urls.filter((url) => Number(url.split(":").at(-1)) >= firstEphemeralPort)).toEqual([]);
});

test("every command in the manual parses", () => {
  const lines = manualPages.flatMap((page) => commandLines(page).map((words) => ({ page, words })));
  expect(lines.length).toBeGreaterThan(12);
  const folder = scratchDir("manual");
  writeFileSync(join(folder, "keelson.yaml"), manualBlock("configuration file"));
  writeFileSync(join(folder, "s3-credentials"), manualBlock("S3 credentials"));
  const certs = join(folder, "m1");
  new CertificateFolder(folder).create({ members: [{ name: "m1", hosts: undefined }], clients: [], days: 1 });
  const refused = lines.flatMap(({ page, words }) => {
    const here = words.map((word, at) =>
      (words[at - 1] === "--certs-dir" ? certs : word)
        .replace("/etc/keelson.yaml", join(folder, "keelson.yaml"))
        // `keelson init local` writes these, and the test of the mark "secure cluster" starts members with them.
        .replace(/^cluster\/m\d\.yaml$/, join(folder, "keelson.yaml"))
        .replace(/^s3-credentials$/, join(folder, "s3-credentials")),
    );
    const command = parseTopLevel(here, {});
    const problem =
      command.kind === "refused"
        ? command.line
        : command.kind === "server" || command.kind === "check"
          ? [...command.warnings, command.options.bootstrapProblem ?? ""].join("")
          : "";
    return problem === "" ? [] : [`${page}: ${words.join(" ")}: ${problem}`];
  });
  expect(refused).toEqual([]);
});

test("the installation page names the executables that a release publishes", () => {
  const files = new Set(manualBlock("download").match(/keelson-\S+/g));
  expect([...files]).toEqual([executableName(keelsonVersion, "linux-x64")]);
  expect(pageText("web/docs/install.md").match(/(?<=^\| `)[\w-]+/gm)).toEqual([...releaseTargets]);
});

test("benchmark rows cited in the manual exist", () => {
  const names = new Set(scenarios.map(({ name }) => name));
  const named = ["web/docs/etcd.md", "test/bench/README.md"]
    .flatMap((page) => [...pageText(page).matchAll(/--rows ([\w,-]+)/g)])
    .flatMap(([, rows]) => rows!.split(","));
  expect(named.length).toBeGreaterThan(2);
  expect(named.filter((name) => !names.has(name))).toEqual([]);
});

test("the example of a file to import can be imported", async () => {
  const { keys } = await readImport(Buffer.from(manualBlock("import file")));
  expect(keys.length).toBe(2);
});

/** These sections list commands, file names or a browser's errors. */
const quotesOtherTexts = /^(?:Diagnostic commands|The console does not open|Files of a running member)/;

test("messages that the manual explains exist in the program", () => {
  const program = [...new Glob("{src,bin}/**/*.{ts,js}").scanSync(repositoryDir)]
    .filter((path) => !path.endsWith(".test.ts"))
    .map(pageText)
    .join("\n");
  // A table cell that contains only code quotes messages.
  const explained = [
    ...pageText("web/docs/troubleshooting.md")
      .split(/^#{2,3} /m)
      .filter((section) => !quotesOtherTexts.test(section))
      .join("")
      .matchAll(/^\| (`[^|]*`) +\|/gm),
  ].flatMap(([, cell]) => [...cell!.matchAll(/`([^`]+)`/g)].map(([, message]) => message!));
  expect(explained.length).toBeGreaterThan(20);
  expect(explained.filter((message) => !program.includes(message))).toEqual([]);
});
