/** Provides the libraries that the examples of "Client libraries" use. etcd3 is in the main package.json. */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { etcdModule, runGo } from "./go";
import { cachedTool, ensureDebianProgram, entryName, pipTool, runToEnd, type Tool } from "./install";
import { manualBlock } from "./manual";

export const pythonPinsFile = join(import.meta.dir, "clients/requirements.txt");
export const javaPinsFile = join(import.meta.dir, "clients/pom.xml");
export const typeScriptPinsFile = join(import.meta.dir, "clients/package.json");
const typeScriptLockFile = join(import.meta.dir, "clients/package-lock.json");
export const goPinsFile = join(etcdModule, "go.mod");

const goExample = manualBlock("client: Go");

export const goExampleTool = cachedTool(
  "the Go example",
  "built with go",
  entryName("go-example", goExample, readFileSync(goPinsFile, "utf8")),
  (folder) => {
    const [source, program] = [join(folder, "main.go"), join(folder, "example")];
    writeFileSync(source, goExample);
    runGo(etcdModule, "build", "-o", program, source);
    return program;
  },
);

export const pythonLibrariesTool = pipTool(
  "Python libraries",
  "python-libraries",
  readFileSync(pythonPinsFile, "utf8"),
);

/** A folder of jar files. */
export const javaLibrariesTool = cachedTool(
  "Java libraries",
  "from Maven Central with mvn",
  entryName("java-libraries", readFileSync(javaPinsFile, "utf8")),
  (folder) => {
    copyFileSync(javaPinsFile, join(folder, "pom.xml"));
    const goal = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
    runToEnd(["mvn", "--batch-mode", "--quiet", goal, "-DoutputDirectory=jars"], { cwd: folder });
    return join(folder, "jars");
  },
);

/** A folder with its own `node_modules`, so that the project's `npm ci` does not download a compiler. */
export const typeScriptLibrariesTool = cachedTool(
  "TypeScript libraries",
  "from npm",
  entryName("typescript-libraries", readFileSync(typeScriptLockFile, "utf8")),
  (folder) => {
    const project = join(folder, "project");
    mkdirSync(project);
    for (const file of [typeScriptPinsFile, typeScriptLockFile])
      copyFileSync(file, join(project, basename(file)));
    runToEnd(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], { cwd: project });
    return project;
  },
);

/** Checks the types of the `.mts` file that follows, and writes an `.mjs` file. */
export const compileTypeScript =
  "npx --no-install tsc --strict --skipLibCheck --module nodenext --target es2022";

/** They need the programs of `debianTools`, so install those first. */
export const clientLibraryTools: readonly Tool[] = [
  goExampleTool,
  pythonLibrariesTool,
  javaLibrariesTool,
  typeScriptLibrariesTool,
];

export function ensureClientLibraries(): void {
  for (const program of ["curl", "javac", "jq", "mvn", "pip3"] as const) ensureDebianProgram(program);
  for (const tool of clientLibraryTools) tool.ensure();
}
