/** Style as failing tests: each rule says why it exists. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { Glob } from "bun";
import { isTestFile } from "./tools/suites";

const root = join(import.meta.dir, "..");
const sources = [...new Glob("{src,test,web}/**/*.{ts,tsx}").scanSync(root)]
  .filter((path) => !path.startsWith("src/proto/gen/") && path !== "test/tidy.test.ts")
  .map((path) => ({ path, text: readFileSync(join(root, path), "utf8") }));
const product = sources.filter(({ path }) => path.startsWith("src/") && !isTestFile(path));

/** The static and dynamic imports of a file. */
function imports(text: string): { from: string; typeOnly: boolean }[] {
  const statements = text.matchAll(/^(?:import|export)\s+(type\s+)?[^;]*?from\s+"([^"]+)";/gms);
  return [
    ...Array.from(statements, ([, typeOnly, from]) => ({ typeOnly: typeOnly !== undefined, from: from! })),
    ...Array.from(text.matchAll(/\bimport\(\s*"([^"]+)"/g), ([, from]) => ({ typeOnly: false, from: from! })),
  ];
}

const textOf = new Map(sources.map(({ path, text }) => [path, text]));

/** The source file that a relative import means. */
function resolve(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  const target = normalize(join(dirname(from), specifier));
  return [target, `${target}.ts`, `${target}.tsx`, join(target, "index.ts")].find((path) => textOf.has(path));
}

/** Why: the same inputs must give the same outputs on every member, and in a simulator. */
test("consensus, state and watch use no clock, randomness, timer or I/O", () => {
  const banned =
    /\bDate\.now|\bnew Date\(|\bMath\.random|\bperformance\.now|\bset(?:Timeout|Interval|Immediate)\b|\bqueueMicrotask\b|\bcrypto\.|\bfetch\(/;
  const modules =
    /^(?:node:(?:fs|net|http|http2|https|tls|child_process|worker_threads|crypto|timers|os)|bun)(?:\/|$)/;
  const found = product
    .filter(({ path }) => /^src\/(?:consensus|state|watch)\//.test(path))
    .flatMap(({ path, text }) => [
      ...(banned.test(text) ? [`${path}: ${banned.exec(text)![0]}`] : []),
      ...imports(text)
        .filter(({ from }) => modules.test(from))
        .map(({ from }) => `${path}: imports ${from}`),
    ]);
  expect(found).toEqual([]);
});

/** Why: the simulator can only run what goes through `ports.ts`. `base/system.ts` implements the real clock. */
test("a member reaches files, Workers, clocks and random numbers only through its ports", () => {
  const banned =
    /\bDate\.now|\bnew (?:Date\(\)|Worker\(|Database\()|\bMath\.random|\bperformance\.now|\bset(?:Timeout|Interval|Immediate)\(|\bBun\.(?:sleep|file|write|spawn|nanoseconds)|\b(?:randomBytes|randomUUID|getRandomValues|openStateDatabase)\b/;
  const modules = /^(?:node:)?(?:fs|net|tls|http2?|child_process|worker_threads|timers|os)(?:\/|$)/;
  const realPorts = /^src\/(?:base\/system|storage\/(?:disk|commit-space|jobs\/(?!job-thread\.).*))\.ts$/;
  const members = product.filter(({ path }) => path.startsWith("src/member/") && !realPorts.test(path));
  expect(members.length).toBeGreaterThan(50);
  const found = members.flatMap(({ path, text }) => [
    ...(banned.test(text) ? [`${path}: ${banned.exec(text)![0]}`] : []),
    ...imports(text)
      .filter(
        ({ from, typeOnly }) =>
          !typeOnly && (modules.test(from) || realPorts.test(resolve(path, from) ?? "")),
      )
      .map(({ from }) => `${path}: imports ${from}`),
  ]);
  expect(found).toEqual([]);
});

/** Why: a server must be able to run it, and a server's output, signals and exit code have other owners. */
test("the live migration uses no terminal, process or command", () => {
  const banned =
    /\b(?:process|console)(?:\.\w+|\[)|= process\b|\bBun\.(?:std(?:in|out|err)|argv|env|spawn)|\b(?:alert|confirm|prompt|parseArgs)\(|"SIG[A-Z\d]+"/;
  const modules = /^(?:node:)?(?:process|console|tty|readline|child_process)(?:\/|$)|\/command\//;
  const engine = product.filter(({ path }) => path.startsWith("src/migration/"));
  expect(engine.length).toBeGreaterThan(20);
  const found = engine.flatMap(({ path, text }) => [
    ...(banned.test(text) ? [`${path}: ${banned.exec(text)![0]}`] : []),
    ...imports(text)
      .filter(({ from }) => modules.test(from))
      .map(({ from }) => `${path}: imports ${from}`),
  ]);
  expect(found).toEqual([]);
});

/** A row of the table in src/README.md. */
interface Folder {
  readonly name: string;
  readonly imports: readonly string[];
}

/** The folders of src from top to bottom, with those that each may import. */
function borders(): readonly Folder[] {
  const rows = [
    ...readFileSync(join(root, "src/README.md"), "utf8").matchAll(/^\| `([\w-]+)` +\|[^|]*\|([^|]*)\|$/gm),
  ];
  const names = rows.map(([, name]) => name!);
  return rows.map(([, name, listed], at) => ({
    name: name!,
    imports: listed!.includes("everything below") ? names.slice(at + 1) : (listed!.match(/[\w-]+/g) ?? []),
  }));
}

/** Why: a folder that knows only those below it can be read, tested and replaced alone. */
test("folders import only what the table in src/README.md lists, and never upwards", () => {
  const folders = borders();
  const names = folders.map(({ name }) => name);
  const present = new Set(
    product.map(({ path }) => path.split("/")).flatMap((parts) => (parts.length > 2 ? [parts[1]!] : [])),
  );
  expect(names.toSorted()).toEqual([...present].toSorted());
  const upwards = folders.flatMap(({ name, imports: listed }, at) =>
    listed.filter((one) => names.indexOf(one) <= at).map((one) => `${name} lists ${one}`),
  );
  expect(upwards).toEqual([]);
  const chains = new Map<string, number>();
  for (const { name, imports: listed } of folders.toReversed())
    chains.set(name, 1 + Math.max(name === "base" ? 0 : 1, ...listed.map((one) => chains.get(one)!)));
  expect(Math.max(...chains.values())).toBeLessThanOrEqual(13);
  const allowed = new Map(folders.map(({ name, imports: listed }) => [name, listed]));
  const found = product.flatMap(({ path, text }) => {
    const parts = path.split("/");
    // The entry point starts everything.
    if (path === "src/main.ts") return [];
    const topLevelOwner = path === "src/build.ts" ? "release" : undefined;
    const own = parts.length > 2 ? parts[1]! : topLevelOwner;
    return imports(text)
      .filter(({ from }) => from.startsWith("."))
      .map(({ from }) => normalize(join(dirname(path), from)).split("/"))
      .filter((target) => {
        if (target[0] !== "src" || target.length < 3 || target[1] === own) return false;
        if (target[1] === "base") return false;
        return own === undefined || !allowed.get(own)!.includes(target[1]!);
      })
      .map((target) => `${path} imports ${target.join("/")}`);
  });
  expect(found).toEqual([]);
});

/** The groups of nodes that reach each other, each as a sorted list. */
function cyclesIn(successors: ReadonlyMap<string, readonly string[]>): string[] {
  const reachableFrom = new Map(
    [...successors].map(([node, first]) => {
      const reachable = new Set(first);
      // A set also visits what is added meanwhile.
      for (const one of reachable) for (const next of successors.get(one) ?? []) reachable.add(next);
      return [node, reachable];
    }),
  );
  const circles = [...reachableFrom].map(([node, reachable]) =>
    [...reachable].filter((one) => reachableFrom.get(one)?.has(node)).toSorted(),
  );
  return [...new Set(circles.filter(({ length }) => length > 0).map((nodes) => nodes.join(", ")))];
}

const importedFiles = (path: string, text: string): string[] =>
  imports(text).flatMap(({ from }) => resolve(path, from) ?? []);

/** Why: files in a circle can only be read, tested and changed together. */
test("there is no import cycle, not even through types or dynamic imports", () => {
  expect(cyclesIn(new Map(sources.map(({ path, text }) => [path, importedFiles(path, text)])))).toEqual([]);
});

/** Why: the same holds for folders, and `service` has too many of them to keep their order by convention. */
test("the folders of service do not import each other in a cycle", () => {
  const isService = (path: string): boolean => path.startsWith("src/service/");
  // A file at the top of `service` counts as a folder of its own.
  const folderOf = (path: string): string => path.split("/")[2]!;
  const filesByFolder = Map.groupBy(
    product.filter(({ path }) => isService(path)),
    ({ path }) => folderOf(path),
  );
  expect(filesByFolder.size).toBeGreaterThan(20);
  const importedFolders = Array.from(filesByFolder, ([folder, files]) => {
    const imported = files.flatMap(({ path, text }) => importedFiles(path, text)).filter(isService);
    return [folder, imported.map(folderOf).filter((other) => other !== folder)] as const;
  });
  expect(cyclesIn(new Map(importedFolders))).toEqual([]);
});

/** Why: a module's `MemberWith<…>` tells the reader what it can reach. Only the code that starts a member needs all of it. */
test("services do not import all of Member", () => {
  const importsMember = /^import [^;]*\bMember\b[^;]*\/member\/member";/m;
  const services = product.filter(({ path }) => !/^src\/(?:server|bootstrap)\//.test(path));
  expect(services.filter(({ text }) => importsMember.test(text)).map(({ path }) => path)).toEqual([]);
});

/** Why: certificates, tokens and retries of all connections belong in one place. */
test("only the client folder connects to servers", () => {
  const connects =
    /\bBun\.connect\(|(?:await|return|=>?) fetch\(|\bconnect\b[^;]*\} from "node:(?:net|tls|http2)"/;
  const found = product.filter(({ path, text }) => !path.startsWith("src/client/") && connects.test(text));
  expect(found.map(({ path }) => path)).toEqual([]);
});

/** Why: a copy that is off by one reports a quorum that Raft does not have. */
test("only base/domain/majority.ts computes a majority", () => {
  const counted = String.raw`\b(?:voter|member|initialCluster|founder)\w*(?:\.length)?`;
  const halves = new RegExp(String.raw`${counted}(?: - 1\))? / 2\b|\b2 \* .* [<>]=? ${counted}`, "i");
  expect(product.filter(({ text }) => halves.test(text)).map(({ path }) => path)).toEqual([]);
});

/** Why: test files share processes, and a timer from an earlier file would fire while the simulator forbids real time. */
test("the simulator's seeds run only in processes of their own", () => {
  const importsRunner = /^import [^;]*\brun(?:Managed)?Seed\b[^;]*\/(?:simulation|run-seed)";/m;
  const importers = sources.filter(({ text }) => importsRunner.test(text)).map(({ path }) => path);
  expect(importers.sort()).toEqual(["test/sim/run.ts", "test/sim/serve-seeds.ts"]);
});

/** Why: unfinished work belongs into an issue, and a silenced checker checks nothing. */
test("no markers of unfinished work, no silenced checks", () => {
  const marker =
    /TODO|FIXME|@ts-ignore|@ts-nocheck|as any\b|\b(?:it|test|describe)\.(?:only|skip|todo|failing)\b/;
  expect(sources.filter(({ text }) => marker.test(text)).map(({ path }) => path)).toEqual([]);
});

/** Why: assertions on elapsed time are flaky on slow machines (`test/tools/README.md`, "Time in tests"). */
test("no test limits a duration that it measured itself", () => {
  const measures = /(?:performance\.now|Date\.now|Bun\.nanoseconds)\(\) - [a-zA-Z_]+|\bhrtime\b|\bcpuUsage\b/;
  const isHarmless = /\btoBeGreaterThan|new Date\(/;
  // The catch-up test is exempt: it only logs its durations.
  const tests = sources.filter(
    ({ path }) => /\.test\.tsx?$/.test(path) && path !== "test/faults/catch-up.test.ts",
  );
  const found = tests.flatMap(({ path, text }) =>
    text
      .split("\n")
      .filter((line) => measures.test(line) && !isHarmless.test(line))
      .map((line) => `${path}: ${line.trim()}`),
  );
  expect(found).toEqual([]);
});

/** The formatter puts the first and the last line of a call at the same indentation. */
const testsAndHooks = sources.flatMap(({ path, text }) =>
  Array.from(
    text.matchAll(/^( *)(?:test|slowTest|(?:before|after)(?:All|Each))[.(](?:.*;$|.*\n(?:.*\n)*?\1\S.*;$)/gm),
    ([code, indent]) => ({ place: `${path}: ${code.split("\n")[0]!.trim()}`, code, indent: indent! }),
  ),
);

/** Why: it would override the generous timeout of `tools/preload.ts`, and fire on a busy machine. */
test("no test or hook sets its own timeout", () => {
  expect(testsAndHooks.length).toBeGreaterThan(2_000);
  const lastArgument = /[})],\s+(?:\w[\w.*+ ]*|\{ timeout: [^}]*\}),?\s*\);$/;
  const found = [
    ...testsAndHooks.filter(({ code }) => lastArgument.test(code)).map(({ place }) => place),
    ...sources.filter(({ text }) => /^ *setDefaultTimeout\(/m.test(text)).map(({ path }) => path),
  ];
  expect(found).toEqual(["test/tools/preload.ts"]);
});

/** Why: such a test passes without checking anything. `test.skipIf` is reported, and fails in CI. */
test("no test returns early", () => {
  const found = testsAndHooks.filter(
    ({ code, indent }) =>
      /^ *(?:test|slowTest)/.test(code) && new RegExp(`^${indent}  if \\(.*\\) return;$`, "m").test(code),
  );
  expect(found.map(({ place }) => place)).toEqual([]);
});

/** Why: `fc.assert` returns a promise. Without `await`, the test ends before its property has been checked. */
test("every property test awaits its result", () => {
  const unawaited = /(?<!await )\bfc\.(?:assert|check)\(/;
  expect(sources.filter(({ text }) => unawaited.test(text)).map(({ path }) => path)).toEqual([]);
});

/** Why: test support is neither in the npm package nor in the executable. */
test("product code imports no tests and no test support", () => {
  const found = product.flatMap(({ path, text }) =>
    [...text.matchAll(/(?:from|import\(?)\s*"(\.[^"]+|bun:test)"/g)]
      .filter(([, from]) => from === "bun:test" || isTestFile(join(dirname(path), from!)))
      .map(([, from]) => `${path} imports ${from}`),
  );
  expect(found).toEqual([]);
});

/** Why: bun reads tsconfig.json where it is started, so that a server started elsewhere would not know our JSX. */
test("every file with markup declares its JSX import source", () => {
  const markup = sources.filter(({ path }) => path.endsWith(".tsx"));
  expect(markup.length).toBeGreaterThan(20);
  const pragma = "/** @jsxImportSource #console */\n";
  expect(markup.filter(({ text }) => !text.startsWith(pragma)).map(({ path }) => path)).toEqual([]);
});

/** Why: a file that nothing reaches is read, kept and mended for nothing. */
test("every source file is reached from an entry point or a test", () => {
  const entry =
    /\.test\.tsx?$|\.d\.ts$|jsx-runtime\.ts$|^src\/(?:main|build|proto\/codec\/generator\/write-codecs|reference\/pages|release\/files|release\/images)\.ts$|worker\.ts$|^test\/run\.ts$|^test\/compiler\/(?:simulator-main|require-compiled)\.ts$|^test\/[\w-]+\/(?:run|generator|record-order)\.ts$|^test\/(?:tools|fixtures\/scenarios)\//;
  const entries = sources.filter(({ path }) => entry.test(path));
  const reached = new Set<string>();
  const queue = entries.map(({ path }) => path);
  while (queue.length > 0) {
    const path = queue.pop()!;
    if (reached.has(path)) continue;
    reached.add(path);
    const specifiers = textOf.get(path)!.matchAll(/(?:from|import\()\s*"(\.[^"]+)"/g);
    for (const [, specifier] of specifiers) {
      const target = resolve(path, specifier!);
      if (target !== undefined) queue.push(target);
    }
  }
  expect(sources.map(({ path }) => path).filter((path) => !reached.has(path))).toEqual([]);
});

/** Why: nothing in the project may depend on one machine or one registry. */
test("no file names a machine's path or a registry's host", () => {
  const hosts = /registry\.npmjs|proxy\.golang|\/work\/|\/root\//;
  expect(sources.filter(({ text }) => hosts.test(text)).map(({ path }) => path)).toEqual([]);
});

/** Why: the table of subjects is the way from a feature to its code. */
test("every folder that src/README.md names exists", () => {
  const named = Array.from(
    readFileSync(join(root, "src/README.md"), "utf8").matchAll(/`((?:[\w-]+\/)+)`/g),
    ([, folder]) => folder!,
  );
  expect(named.length).toBeGreaterThan(30);
  expect(named.filter((folder) => !sources.some(({ path }) => path.startsWith(`src/${folder}`)))).toEqual([]);
});

/** Why: whoever follows a note to a file that was renamed finds nothing. */
test("every source file that a note or comment names exists", () => {
  const known = new Set(
    ["*.md", "{src,test,web}/**/*"].flatMap((pattern) => [...new Glob(pattern).scanSync(root)]),
  );
  const notes = [...known]
    .filter((path) => path.endsWith(".md"))
    .map((path) => ({
      path,
      text: readFileSync(join(root, path), "utf8"),
    }));
  const missing = [...sources, ...notes].flatMap(({ path, text }) =>
    [...text.matchAll(/`((?:[\w-]+\/)*[\w-]+\.(?:tsx?|md))`/g)]
      .map(([, name]) => name!)
      .filter(
        (name) =>
          ![join(dirname(path), name), `src/${name}`, `test/${name}`, name].some((at) => known.has(at)),
      )
      .map((name) => `${path} names ${name}`),
  );
  expect(missing).toEqual([]);
});

/** Why: Apple's build of SQLite has other defaults, which no test on Linux would notice. */
test("only storage/connection.ts opens SQLite databases", () => {
  const opening = product.filter(({ text }) =>
    /\bnew Database\(|\bDatabase\.(?:open|deserialize)\(/.test(text),
  );
  expect(opening.map(({ path }) => path)).toEqual(["src/storage/connection.ts"]);
});
