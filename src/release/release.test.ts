import { afterAll, expect, test } from "bun:test";
import { createHash } from "node:crypto";
import {
  copyFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildExecutable } from "../../test/tools/executable";
import { slowTest } from "../../test/tools/slow-test";
import { dependencies } from "../../package.json";
import { pageText } from "../../test/tools/manual";
import { releases } from "../../test/fixtures/releases";
import { newestLevel } from "../base/feature-level";
import { etcdLevel, keelsonVersion } from "../base/version";
import { checkBuildRecord, executableName, releaseNotes, releaseTargets } from "./plan";

const folder = mkdtempSync(join(tmpdir(), "keelson-release-"));
afterAll(() => rmSync(folder, { recursive: true }));
const tag = `--tag=v${keelsonVersion}`;
const repositoryUrl = "--repository-url=https://example.com/keelson";

function script(name: string, ...flags: string[]) {
  const env = { ...process.env, PATH: `${folder}:${process.env["PATH"]}` };
  const child = Bun.spawnSync([process.execPath, join(import.meta.dir, name), ...flags], { env });
  return { code: child.exitCode, output: child.stdout.toString(), errors: child.stderr.toString() };
}

const template = readFileSync(join(import.meta.dir, "notes.md"), "utf8");
const notesOf = (version: string, changelog = pageText("CHANGELOG.md")) =>
  releaseNotes(template, changelog, version, "https://example.com/Acme/keelson", releaseTargets);

test("the notes say what is new, and then how to install the published files and images", () => {
  const notes = notesOf(keelsonVersion);
  expect(notes).toStartWith(`## New in ${keelsonVersion}\n\n- `);
  expect(notes.match(/(?<=^## ).*/gm)!.slice(-2)).toEqual(["Install", "Upgrade"]);
  expect(notes).not.toMatch(/\{\w+\}|\]\((?!https:)/);
  for (const text of [
    `file=${executableName(keelsonVersion, "linux-x64")}\n`,
    `https://example.com/Acme/keelson/releases/download/v${keelsonVersion}/SHA256SUMS`,
    `](https://example.com/Acme/keelson/blob/v${keelsonVersion}/web/docs/quick-start.md)`,
    "--repo Acme/keelson ",
    `docker pull ghcr.io/acme/keelson:${keelsonVersion}\n`,
  ])
    expect(notes).toContain(text);
});

const exampleChangelog = `# Changelog
## 1.2.0 (unreleased)
### New in 1.2.0
## 1.1.0
### New in 1.1.0
- [a](web/docs/a.md#b), [c](https://example.com/c), {version}
## 1.0.0
### New in 1.0.0
`;

test("the notes have only the changes of their release, with links to its tag", () => {
  expect(notesOf("1.1.0", exampleChangelog)).toStartWith(
    "## New in 1.1.0\n- [a](https://example.com/Acme/keelson/blob/v1.1.0/web/docs/a.md#b), " +
      "[c](https://example.com/c), {version}\n\n## Install\n",
  );
});

test.each(["1.2.0", "1.3.0"])("%s, which the changelog does not list as released, is refused", (version) => {
  expect(() => notesOf(version, exampleChangelog)).toThrow(`CHANGELOG.md lacks the heading "## ${version}"`);
});

const loggedVersions = pageText("CHANGELOG.md").match(/(?<=^## )\S+/gm)!;

test("the changelog has every release, newest first", () => {
  const released = Object.keys(releases).toReversed();
  expect(loggedVersions.slice(-released.length)).toEqual(released);
});

test("the manual has the feature level of this version", () => {
  // Between releases, the package still has the version of the last one.
  const [version] = loggedVersions;
  expect(pageText("web/docs/upgrades.md").replaceAll(/ +/g, " ")).toContain(
    `| ${version} | ${newestLevel} |`,
  );
});

test("a tag of another version, or a missing flag, is refused in one line", () => {
  for (const [name, flags, word] of [
    ["files.ts", ["--tag=v0.0.1", repositoryUrl], "v0.0.1"],
    ["files.ts", [tag], "--repository-url"],
    ["images.ts", ["--tag=v0.0.1", "--repository=example.com/k"], "v0.0.1"],
    ["files.ts", [tag, repositoryUrl, `--from=${folder}`, `--out=${folder}/none`], "does not exist"],
    ["images.ts", [tag, "--psh"], "--psh"],
  ] as const) {
    const errors = expect.stringMatching(new RegExp(`^release: .*${word}.*\\n$`));
    expect(script(name, ...flags)).toEqual({ code: 2, output: "", errors });
  }
});

const target = `${process.platform}-${process.arch}`;

/** Stores an executable and its build record as the workflow does, and returns the flags that release only it. */
function flagsToRelease(executable: string, out: string): string[] {
  const from = mkdtempSync(join(folder, "executables-"));
  const name = executableName(keelsonVersion, target);
  copyFileSync(executable, join(from, name));
  const version = Bun.spawnSync([join(from, name), "--version"]).stdout.toString();
  const checksum = Bun.SHA256.hash(readFileSync(executable), "hex");
  writeFileSync(join(from, `${name}.txt`), `${version}${checksum}  ${name}\n`);
  return [tag, repositoryUrl, `--from=${from}`, `--out=${out}`, `--target=${target}`];
}

slowTest("a JIT build is not released", () => {
  const out = join(folder, "jit");
  const errors = expect.stringContaining("Compiler: AOT");
  expect(script("files.ts", ...flagsToRelease(buildExecutable("jit"), out))).toMatchObject({
    code: 2,
    errors,
  });
  expect(readdirSync(out)).toEqual([]);
});

test("the build record of another version, platform or file is refused", () => {
  const record = "keelson Version: 1.0.0\nOS/Arch: linux/x64\nCompiler: AOT\nabc  keelson-1.0.0-linux-x64\n";
  expect(() => checkBuildRecord(record, "1.0.0", "linux-x64", "abc")).not.toThrow();
  expect(() => checkBuildRecord(record, "1.0.1", "linux-x64", "abc")).toThrow("Version: 1.0.1");
  expect(() => checkBuildRecord(record, "1.0.0", "linux-arm64", "abc")).toThrow("linux/arm64");
  expect(() => checkBuildRecord(record, "1.0.0", "linux-x64", "def")).toThrow("def");
});

slowTest(
  "the files of a release have their checksums, and the SBOM lists the runtime but no test tools",
  () => {
    const out = join(folder, "files");
    const flags = flagsToRelease(process.env["KEELSON_BINARY"] || buildExecutable(), out);
    expect(script("files.ts", ...flags)).toMatchObject({ code: 0 });
    const published = [`keelson-${keelsonVersion}-${target}`, `keelson-${keelsonVersion}.cdx.json`];
    const licenses = ["LICENSE", "THIRD-PARTY-NOTICES"];
    expect(readdirSync(out).sort()).toEqual(["NOTES.md", "SHA256SUMS", ...licenses, ...published].sort());
    const sumOf = (name: string) =>
      createHash("sha256")
        .update(readFileSync(join(out, name)))
        .digest("hex");
    expect(readFileSync(join(out, "SHA256SUMS"), "utf8")).toBe(
      [...licenses, ...published].map((name) => `${sumOf(name)}  ${name}\n`).join(""),
    );
    expect(Bun.spawnSync([join(out, published[0]!), "version"]).stdout.toString()).toContain(keelsonVersion);

    const sbom = JSON.parse(readFileSync(join(out, published[1]!), "utf8"));
    expect(sbom.metadata.component).toMatchObject({ name: "keelson", version: keelsonVersion });
    const packages = sbom.components.map((component: { "bom-ref": string }) => component["bom-ref"]);
    expect(packages).toContain(`bun@${dependencies.bun}`);
    expect(packages.filter((name: string) => /^(?:oxlint|playwright-core)@/.test(name))).toEqual([]);

    expect(script("files.ts", ...flags)).toMatchObject({
      code: 2,
      errors: expect.stringContaining("not empty"),
    });
  },
);

/** Runs `files.ts` on placeholders for all executables, after `change` has altered the files of one target. */
function releaseWith(changed: string, change: (executable: string) => void) {
  const from = mkdtempSync(join(folder, "executables-"));
  for (const each of releaseTargets) {
    const name = executableName(keelsonVersion, each);
    const version = `keelson Version: ${keelsonVersion}\nOS/Arch: ${each.replace("-", "/")}\nCompiler: AOT\n`;
    writeFileSync(join(from, name), name);
    writeFileSync(join(from, `${name}.txt`), `${version}${Bun.SHA256.hash(name, "hex")}  ${name}\n`);
  }
  change(join(from, executableName(keelsonVersion, changed)));
  const out = join(from, "out");
  return { out, ...script("files.ts", tag, repositoryUrl, `--from=${from}`, `--out=${out}`) };
}

/** The targets that the folder, the checksums and the notes name. */
function namedTargets(out: string): (readonly string[])[] {
  const texts = ["SHA256SUMS", "NOTES.md"].map((name) => readFileSync(join(out, name), "utf8"));
  return [readdirSync(out).join(), ...texts].map((text) =>
    releaseTargets.filter((each) => text.includes(each)),
  );
}

slowTest("a release has all executables that passed their first steps", () => {
  const { out, code } = releaseWith("darwin-arm64", () => {});
  expect(code).toBe(0);
  expect(namedTargets(out)).toEqual([releaseTargets, releaseTargets, releaseTargets]);
});

const linuxTargets = ["linux-x64", "linux-arm64"];

for (const [problem, change] of Object.entries<(executable: string) => void>({
  "is missing": (executable) => ["", ".txt"].forEach((suffix) => rmSync(executable + suffix)),
  "failed its first steps": (executable) => rmSync(`${executable}.txt`),
  "is truncated": (executable) => writeFileSync(executable, ""),
})) {
  slowTest(`a macOS executable that ${problem} is omitted from the files, checksums and notes`, () => {
    const { out, code, errors } = releaseWith("darwin-arm64", change);
    expect([code, errors]).toEqual([0, expect.stringContaining("warning: omitting darwin-arm64")]);
    expect(namedTargets(out)).toEqual([linuxTargets, linuxTargets, linuxTargets]);
  });

  slowTest(`a Linux executable that ${problem} stops the release`, () => {
    for (const linux of linuxTargets) {
      const { out, code, errors } = releaseWith(linux, change);
      expect([code, errors, readdirSync(out)]).toEqual([2, expect.stringContaining(linux), []]);
    }
  });
}

test("a target that is requested with --target is not optional", () => {
  const flags = [`--from=${folder}`, `--out=${folder}/requested`, "--target=darwin-arm64"];
  expect(script("files.ts", tag, repositoryUrl, ...flags)).toMatchObject({ code: 2 });
});

test("the notices have the license of each dependency, of the libraries in Bun, and of the fonts and icons", () => {
  const out = join(folder, "notices");
  expect(script("notices.ts", out)).toMatchObject({ code: 0 });
  expect(readFileSync(join(out, "LICENSE"), "utf8")).toContain("Apache License");
  const [, ...parts] = readFileSync(join(out, "THIRD-PARTY-NOTICES"), "utf8").split(/^={80}$/m);
  const textOf = (name: string) => parts[parts.findIndex((part) => part.startsWith(`\n${name} `)) + 1 || -1];
  for (const [name, version] of Object.entries(dependencies))
    expect(textOf(`${name} ${version}`), name).toMatch(/Copyright|Permission to use/i);
  expect(textOf("bun")).toMatch(/Permission is hereby granted[^]*JavaScriptCore[^]*boringssl/);
  expect(textOf("@bufbuild/protobuf")).toContain("Redistributions in binary form");
  expect(textOf("@fontsource-variable/geist")).toContain("SIL OPEN FONT LICENSE");
  expect(textOf("lucide-static")).toContain("ISC License");
  expect(textOf("playwright-core")).toBeUndefined();
});

test("both images are built for both processors from the released files, and pushed only on request", () => {
  const calls = join(folder, "calls");
  const docker = `#!/bin/sh
echo "$*" >> "${calls}"
for word; do case $word in --metadata-file=*) echo '{"containerimage.digest":"sha256:1"}' > "\${word#*=}";; esac; done
for word; do case $word in --build-context=build=*) cp -Rp "\${word#*=build=}/." "${folder}/stage";; esac; done
`;
  writeFileSync(join(folder, "docker"), docker, { mode: 0o755 });
  const executables = {
    amd64: executableName(keelsonVersion, "linux-x64"),
    arm64: executableName(keelsonVersion, "linux-arm64"),
  };
  const licenses = ["LICENSE", "THIRD-PARTY-NOTICES"];
  for (const name of [...Object.values(executables), ...licenses]) writeFileSync(join(folder, name), name);
  const flags = [tag, "--repository=example.com/Keelson", `--from=${folder}`];
  script("images.ts", ...flags, `--out=${folder}/images`);
  const { output } = script("images.ts", ...flags, "--push");
  expect(JSON.parse(output)).toEqual([
    { stage: "keelson", name: "example.com/keelson", tag: keelsonVersion, digest: "sha256:1" },
    {
      stage: "etcd",
      name: "example.com/keelson/etcd",
      tag: `${etcdLevel}-keelson.${keelsonVersion}`,
      digest: "sha256:1",
    },
  ]);
  const lines = readFileSync(calls, "utf8").trim().split("\n");
  expect(lines.map((line) => line.includes("--push"))).toEqual([false, false, true, true]);
  expect(lines.map((line) => /--output=(\S+)/.exec(line)?.[1])).toEqual([
    `type=oci,dest=${folder}/images/keelson.tar`,
    `type=oci,dest=${folder}/images/etcd.tar`,
    undefined,
    undefined,
  ]);
  expect(lines.map((line) => /--platform=(\S+) --target=(\S+)/.exec(line)!.slice(1)).slice(2)).toEqual([
    ["linux/amd64,linux/arm64", "keelson"],
    ["linux/amd64,linux/arm64", "etcd"],
  ]);

  const dockerfile = readFileSync(join(import.meta.dir, "../../Dockerfile"), "utf8");
  const [program, documents, ...others] = new Set(dockerfile.match(/(?<=^COPY --from=build )\S+/gm));
  expect(others).toEqual([]);
  expect(readdirSync(join(folder, "stage", documents!)).sort()).toEqual(licenses);
  for (const [processor, name] of Object.entries(executables)) {
    const path = join(folder, "stage", program!.replace(/\$\{TARGETARCH\}/, processor));
    expect([readFileSync(path, "utf8"), statSync(path).mode & 0o777]).toEqual([name, 0o755]);
  }
});
