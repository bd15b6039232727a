/**
 * `npm run release:images`: builds both images for amd64 and arm64 with `docker buildx`. With `--push` it publishes
 * them, and prints their names and digests as JSON.
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { keelsonVersion } from "../base/version";
import { checkTag, type Image, releaseImages } from "./plan";
import { required, run, runScript } from "./script";

/** Builds an image and returns its digest. An image that is not pushed has none. */
function build({ stage, name, tag }: Image, push: boolean): string | undefined {
  const folder = mkdtempSync(join(tmpdir(), "keelson-image-"));
  try {
    const metadata = join(folder, "metadata.json");
    run([
      "docker",
      "buildx",
      "build",
      "--platform=linux/amd64,linux/arm64",
      `--target=${stage}`,
      `--tag=${name}:${tag}`,
      `--label=org.opencontainers.image.version=${keelsonVersion}`,
      `--metadata-file=${metadata}`,
      ...(push ? ["--push"] : []),
      ".",
    ]);
    return (JSON.parse(readFileSync(metadata, "utf8")) as Record<string, string>)["containerimage.digest"];
  } finally {
    rmSync(folder, { recursive: true });
  }
}

runScript(() => {
  const { values } = parseArgs({
    options: {
      tag: { type: "string" },
      repository: { type: "string" },
      push: { type: "boolean", default: false },
    },
  });
  checkTag(required("--tag", values.tag), keelsonVersion);
  const built = releaseImages(required("--repository", values.repository), keelsonVersion).map((image) => ({
    ...image,
    digest: build(image, values.push),
  }));
  process.stdout.write(`${JSON.stringify(built)}\n`);
});
