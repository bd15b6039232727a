/**
 * `npm run release:images`: builds both images for amd64 and arm64 with `docker buildx`, from the output of
 * `release:files`. It writes them as OCI archives, or publishes them with `--push`, and prints their names and digests as JSON.
 */
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { keelsonVersion } from "../base/version";
import { checkTag, executableName, type Image, releaseImages } from "./plan";
import { readInput, required, run, runScript } from "./script";

/**
 * Writes a replacement for the Dockerfile's stage "build". The images then contain the executables that were tested on
 * their own platforms, and no compiler runs under emulation.
 */
function writeBuildStage(releaseDirectory: string, context: string): void {
  for (const [name, path, mode] of [
    [executableName(keelsonVersion, "linux-x64"), "amd64/keelson", 0o755],
    [executableName(keelsonVersion, "linux-arm64"), "arm64/keelson", 0o755],
    ["LICENSE", "doc/LICENSE", 0o644],
    ["THIRD-PARTY-NOTICES", "doc/THIRD-PARTY-NOTICES", 0o644],
  ] as const) {
    const file = join(context, "build/dist", path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, readInput(releaseDirectory, name));
    // The image's user does not own the files, so their modes must not depend on the umask.
    chmodSync(file, mode);
  }
}

/** Builds an image and returns its digest. `output` is the flag that tells `docker buildx` where to put it. */
function build({ stage, name, tag }: Image, releaseDirectory: string, output: string): string | undefined {
  const folder = mkdtempSync(join(tmpdir(), "keelson-image-"));
  try {
    const metadata = join(folder, "metadata.json");
    const context = join(folder, "context");
    writeBuildStage(releaseDirectory, context);
    run([
      "docker",
      "buildx",
      "build",
      "--platform=linux/amd64,linux/arm64",
      `--target=${stage}`,
      `--build-context=build=${context}`,
      `--tag=${name}:${tag}`,
      `--label=org.opencontainers.image.version=${keelsonVersion}`,
      `--metadata-file=${metadata}`,
      output,
      ".",
    ]);
    return (JSON.parse(readFileSync(metadata, "utf8")) as Record<string, string>)["containerimage.digest"];
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function archiveOutput({ stage }: Image, directory: string): string {
  mkdirSync(directory, { recursive: true });
  return `--output=type=oci,dest=${resolve(directory, `${stage}.tar`)}`;
}

runScript(() => {
  const { values } = parseArgs({
    options: {
      tag: { type: "string" },
      repository: { type: "string" },
      from: { type: "string", default: "dist/release" },
      out: { type: "string", default: "dist/images" },
      push: { type: "boolean", default: false },
    },
  });
  checkTag(required("--tag", values.tag), keelsonVersion);
  const built = releaseImages(required("--repository", values.repository), keelsonVersion).map((image) => ({
    ...image,
    digest: build(image, values.from, values.push ? "--push" : archiveOutput(image, values.out)),
  }));
  process.stdout.write(`${JSON.stringify(built)}\n`);
});
