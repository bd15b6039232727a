/** Help for tests of database jobs. */
import { writeFileSync } from "node:fs";
import type { DatabaseJobs, SnapshotFile } from "../ports";

/** Saves an image of the database to a file, like a follower that receives a snapshot. */
export async function saveImage(jobs: DatabaseJobs, path: string): Promise<SnapshotFile> {
  const image = await jobs.holdImage();
  try {
    const { bytes, appliedIndex, appliedTerm, revision, members } = image;
    writeFileSync(path, await image.read(0, bytes));
    return { path, bytes, appliedIndex, appliedTerm, revision, members, digest: await image.digest() };
  } finally {
    image.close();
  }
}
