/** `npm run release:files`: collects the executables of a release, and adds checksums, the SBOM, the licenses and the notes. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { keelsonVersion } from "../base/version";
import { writeNotices } from "./notices";
import {
  checkBuildRecord,
  checkTag,
  executableName,
  optionalTargets,
  ReleaseError,
  releaseNotes,
  releaseTargets,
} from "./plan";
import { readInput, repositoryDirectory, required, run, runScript } from "./script";

interface Sbom {
  readonly metadata: { readonly component: { name: string; type: string } };
}

/** The packages in the executables, in CycloneDX format. The runtime is among them, as the package `bun`. */
function sbom(): string {
  const omitted = ["--omit", "dev", "--omit", "optional"];
  const document = JSON.parse(run(["npm", "sbom", "--sbom-format", "cyclonedx", ...omitted])) as Sbom;
  // npm names the component after the folder of the clone, and calls it a library.
  Object.assign(document.metadata.component, { name: "keelson", type: "application" });
  return `${JSON.stringify(document, undefined, 2)}\n`;
}

interface Executable {
  readonly target: string;
  readonly name: string;
  readonly bytes: Buffer;
}

function checkedExecutable(directory: string, target: string): Executable {
  const name = executableName(keelsonVersion, target);
  const bytes = readInput(directory, name);
  const record = readInput(directory, `${name}.txt`).toString();
  checkBuildRecord(record, keelsonVersion, target, Bun.SHA256.hash(bytes, "hex"));
  return { target, name, bytes };
}

/** Omits an optional executable that is missing or fails the check. */
function availableExecutables(directory: string): Executable[] {
  return releaseTargets.flatMap((target) => {
    try {
      return [checkedExecutable(directory, target)];
    } catch (error) {
      if (!(error instanceof ReleaseError) || !optionalTargets.includes(target)) throw error;
      process.stderr.write(`release: warning: omitting ${target}: ${error.message}\n`);
      return [];
    }
  });
}

runScript(() => {
  const { values } = parseArgs({
    options: {
      tag: { type: "string" },
      "repository-url": { type: "string" },
      from: { type: "string", default: "dist/executables" },
      out: { type: "string", default: "dist/release" },
      target: { type: "string", multiple: true },
    },
  });
  checkTag(required("--tag", values.tag), keelsonVersion);
  const repositoryUrl = required("--repository-url", values["repository-url"]);

  const out = resolve(repositoryDirectory, values.out);
  mkdirSync(out, { recursive: true });
  // Everything in the folder is published.
  if (readdirSync(out).length > 0) throw new ReleaseError(`${out} is not empty: remove it, or pass --out`);

  const executables =
    values.target?.map((target) => checkedExecutable(values.from, target)) ??
    availableExecutables(values.from);
  const template = readFileSync(join(import.meta.dir, "notes.md"), "utf8");
  const changelog = readFileSync(join(repositoryDirectory, "CHANGELOG.md"), "utf8");
  const targets = executables.map(({ target }) => target);
  const notes = releaseNotes(template, changelog, keelsonVersion, repositoryUrl, targets);

  for (const { name, bytes } of executables) writeFileSync(join(out, name), bytes, { mode: 0o755 });
  writeFileSync(join(out, `keelson-${keelsonVersion}.cdx.json`), sbom());
  writeNotices(out);
  const sums = readdirSync(out)
    .sort()
    .map((name) => `${Bun.SHA256.hash(readFileSync(join(out, name)), "hex")}  ${name}\n`);
  writeFileSync(join(out, "SHA256SUMS"), sums.join(""));
  writeFileSync(join(out, "NOTES.md"), notes);
});
