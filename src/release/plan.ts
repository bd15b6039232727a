/** What a release consists of: the names of its files and images, and its notes. */
import { etcdLevel } from "../base/version";

/** An expected refusal of the release scripts. */
export class ReleaseError extends Error {
  override readonly name = "ReleaseError";
}

/** Without darwin-x64: compiling invalidates the signature of Bun's runtime, and Bun signs only arm64 files again. */
export const releaseTargets = ["linux-x64", "linux-arm64", "darwin-arm64"] as const;

/** Production clusters and the images run on Linux, so a failure on macOS must not delay a release. */
export const optionalTargets: readonly string[] = ["darwin-arm64"];

export function executableName(version: string, target: string): string {
  return `keelson-${version}-${target}`;
}

/** Refuses a tag that does not name this version, because the executables would report another one. */
export function checkTag(tag: string, version: string): void {
  if (tag !== `v${version}`)
    throw new ReleaseError(
      `the tag ${tag} does not match version ${version} in package.json: use v${version}`,
    );
}

/**
 * Refuses an executable that is not the AOT build of this version for its target. A file for another platform cannot
 * be run here, so the machine that built it supplies a `record`: the output of `--version`, and the checksum file.
 */
export function checkBuildRecord(record: string, version: string, target: string, checksum: string): void {
  const name = executableName(version, target);
  const lines = record.split("\n");
  const missing = [
    `keelson Version: ${version}`,
    `OS/Arch: ${target.replace("-", "/")}`,
    "Compiler: AOT",
    `${checksum}  ${name}`,
  ].find((line) => !lines.includes(line));
  if (missing !== undefined)
    throw new ReleaseError(
      `${name}.txt lacks the line "${missing}": build it again as in src/release/README.md`,
    );
}

/** Returns the section of a release in the changelog, with its subsections one level higher. */
export function changesOf(changelog: string, version: string): string {
  const heading = `## ${version}\n`;
  const section = changelog.split(/^(?=## )/m).find((text) => text.startsWith(heading));
  if (section === undefined)
    throw new ReleaseError(
      `CHANGELOG.md lacks the heading "## ${version}": add the section, or remove "(unreleased)" from its heading`,
    );
  return section
    .slice(heading.length)
    .replaceAll(/^#(?=##+ )/gm, "")
    .trim();
}

/**
 * Fills in the `template` of the release notes. Only the workflow knows where a release is published, and which `targets`
 * have an executable.
 */
export function releaseNotes(
  template: string,
  changelog: string,
  version: string,
  repositoryUrl: string,
  targets: readonly string[],
): string {
  if (!URL.canParse(repositoryUrl)) throw new ReleaseError("--repository-url is not a URL");
  const repository = new URL(repositoryUrl).pathname.slice(1);
  const [image, etcdImage] = releaseImages(`ghcr.io/${repository}`, version).map(
    ({ name, tag }) => `${name}:${tag}`,
  );
  const downloads = `${repositoryUrl}/releases/download/v${version}`;
  const platforms = {
    target: targets[0],
    targets: new Intl.ListFormat("en").format(targets.map((target) => `\`${target}\``)),
  };
  const sources = `${repositoryUrl}/blob/v${version}/`;
  const changes = changesOf(changelog, version).replaceAll(/\]\((?!https:)/g, `](${sources}`);
  const values = new Map(
    Object.entries({ changes, version, repository, image, etcdImage, downloads, ...platforms }),
  );
  return template
    .replaceAll("](../../", `](${sources}`)
    .replaceAll(/\{(\w+)\}/g, (text, name: string) => values.get(name) ?? text);
}

export interface Image {
  /** The stage of the Dockerfile. */
  readonly stage: string;
  readonly name: string;
  readonly tag: string;
}

/**
 * kubeadm looks for an image named "etcd" below a repository, and reads its tag as a release of etcd. So Keelson's
 * version is the pre-release part of that tag.
 */
export function releaseImages(repository: string, version: string): readonly Image[] {
  // Registries refuse capitals, which GitHub allows in the name of a repository.
  const name = repository.toLowerCase();
  return [
    { stage: "keelson", name, tag: version },
    { stage: "etcd", name: `${name}/etcd`, tag: `${etcdLevel}-keelson.${version}` },
  ];
}
