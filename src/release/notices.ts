/** Keelson's license, and the notices of everything else in the executable. `bun notices.ts DIRECTORY` writes both. */
import { copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { keelsonVersion } from "../base/version";
import { ReleaseError } from "./plan";
import { repositoryDirectory, required, runScript } from "./script";

interface Locked {
  readonly version: string;
  readonly license?: string;
  readonly dev?: boolean;
  readonly optional?: boolean;
}

/** Only a development dependency, but `web/icons.svg` is made from it. */
const iconPackage = "node_modules/lucide-static";
/** Installed with the dependencies, but without code that runs. */
const typesOnly = /\/(?:typescript|bun-types|undici-types|@types\/.*)$/;
const apacheReference = "The text of the Apache License 2.0 is in the file LICENSE.";

const read = (...path: string[]): string => readFileSync(join(repositoryDirectory, ...path), "utf8").trim();

/** Additional notices that are not in a package's license file. */
const furtherNotices: Readonly<Record<string, () => string>> = {
  // Lists the libraries inside the runtime, and says how to link it with a modified JavaScriptCore.
  bun: () => read("node_modules/bun-types/docs/project/license.mdx").replace(/^---[^]*?---\s*/, ""),
  "@bufbuild/protobuf": () =>
    /^(?:\/\/.*\n)+/
      .exec(read("node_modules/@bufbuild/protobuf/dist/esm/wire/varint.js"))![0]
      .replaceAll(/^\/\/ ?/gm, "")
      .trim(),
};

/** For a package that names its license, but has no file with the text. */
function standardText(path: string, name: string, license = ""): string {
  const { author } = JSON.parse(read(path, "package.json")) as { author?: string | { name: string } };
  const holder = (typeof author === "object" ? author.name : author) || `the authors of ${name}`;
  const mit = read("node_modules/pino/LICENSE");
  const text = license.includes("Apache-2.0")
    ? apacheReference
    : license === "MIT" && mit.slice(mit.indexOf("Permission is hereby granted"));
  if (text === false)
    throw new ReleaseError(`${name} has no license file; add its text to src/release/notices.ts`);
  return `Copyright (c) ${holder}\n\n${text}`;
}

function section(title: string, texts: readonly string[]): string {
  return `${"=".repeat(80)}\n${title}\n${"=".repeat(80)}\n\n${texts.join("\n\n")}\n`;
}

function packageSection(path: string, { version, license }: Locked): string {
  const name = path.replace(/^.*node_modules\//, "");
  const files = readdirSync(join(repositoryDirectory, path))
    .filter((file) => /^(?:licen[cs]e|copying|notice)/i.test(file))
    .sort();
  const texts =
    files.length > 0 ? files.map((file) => read(path, file)) : [standardText(path, name, license)];
  return section(`${name} ${version} (${license})`, [...texts, furtherNotices[name]?.() ?? []].flat());
}

export function writeNotices(directory: string): void {
  const { packages } = JSON.parse(read("package-lock.json")) as { packages: Record<string, Locked> };
  const embedded = Object.entries(packages).filter(
    ([path, { dev, optional }]) =>
      path === iconPackage || !(path === "" || dev || optional || typesOnly.test(path)),
  );
  const notices = [
    `Keelson ${keelsonVersion} contains the following software, fonts and icons.\n`,
    ...embedded.map(([path, locked]) => packageSection(path, locked)),
    section("Schemas derived from k8s.io/api and k8s.io/apimachinery (Apache-2.0)", [
      "Copyright The Kubernetes Authors",
      apacheReference,
    ]),
  ];
  mkdirSync(directory, { recursive: true });
  copyFileSync(join(repositoryDirectory, "LICENSE"), join(directory, "LICENSE"));
  writeFileSync(join(directory, "THIRD-PARTY-NOTICES"), notices.join("\n"));
}

if (import.meta.main) runScript(() => writeNotices(required("the directory", process.argv[2])));
