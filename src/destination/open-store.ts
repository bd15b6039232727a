/** Chooses the store for a destination. */
import type { S3Settings } from "./options";
import { parseDestination } from "./destination";
import { BucketStore } from "./bucket-store";
import { FolderStore } from "./folder-store";
import { s3AccessProvider } from "./s3-access";
import type { Store } from "./store";

export function openStore(destination: string, s3: S3Settings): Store {
  const place = parseDestination(destination);
  return place.kind === "folder"
    ? new FolderStore(place.text)
    : new BucketStore(place, s3AccessProvider(s3, process.env));
}
