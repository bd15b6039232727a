/** What a release consists of: the names of its files and images, and its notes. */
import { etcdLevel } from "../base/version";

/** An expected refusal of the release scripts. */
export class ReleaseError extends Error {
  override readonly name = "ReleaseError";
}

/** Without darwin-x64: compiling invalidates the signature of Bun's runtime, and Bun signs only arm64 files again. */
export const releaseTargets = ["linux-x64", "linux-arm64", "darwin-arm64"] as const;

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
 * The notes of a release: the manual's upgrade steps for those who come from the release before it. Links to other pages
 * of the manual are resolved against `manualUrl`, because the notes are shown elsewhere.
 */
export function releaseNotes(upgradesPage: string, version: string, manualUrl: string): string {
  const releases: string[] = upgradesPage.match(/(?<=^\| )[\d.]+(?= +\| \d)/gm) ?? [];
  const previous = releases[releases.indexOf(version) - 1];
  if (previous === undefined)
    throw new ReleaseError(`web/docs/upgrades.md needs the feature level of ${version}`);
  const steps = upgradesPage
    .replaceAll(
      /\]\(([^):]+)\)/g,
      (_, link: string) => `](${new URL(link, `${manualUrl}/upgrades.md`).href})`,
    )
    .split("\n")
    .filter((row) => row.startsWith(`| ≤${previous} `))
    .map((row) => row.replace(/^.*?\| (\w+) +\| (.*?) +\|$/, "- $1 the upgrade: $2\n"));
  return `Read [how to upgrade and roll back](${manualUrl}/upgrades.md) first.\n\n${steps.join("")}`;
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
