/** The two backup destinations: a directory that can be unmounted, and a bucket whose uploads can be held. */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { startS3Mock } from "../../tools/s3-mock";
import { bucketFront } from "./outside/bucket";
import { DirectoryFaults } from "./outside/directory";
import type { HttpFront } from "./outside/front";
import { marker } from "./outside/marker";
import type { Outside, Trouble } from "./outside/trouble";
import type { Secrets } from "./secrets";

const bucketPrefix = `${marker("BucketPrefix")}/`;
const basePath = `/${marker("BucketEndpoint")}`;

export class Destinations {
  readonly bucket = `s3://backups/${bucketPrefix.slice(0, -1)}`;
  readonly folder: string;
  /** The number of snapshot uploads that {@link holdSnapshots} has delayed. */
  heldSnapshots = 0;
  readonly directoryFaults: DirectoryFaults;
  readonly #credentialsFile: string;
  readonly #front: HttpFront;
  readonly #s3;
  /** Where the files of `folder` are, also while it is unmounted. */
  #share: string;
  #hold: Promise<void> | undefined;

  constructor(
    directory: string,
    secrets: Secrets,
    private readonly outside: Outside,
  ) {
    this.folder = this.#share = join(directory, marker("DirectoryPath"));
    this.directoryFaults = new DirectoryFaults(outside.directory, this.folder, directory);
    this.#credentialsFile = secrets.write(
      "s3-credentials",
      "[default]\naws_access_key_id = key\naws_secret_access_key = secret\n",
    );
    this.#s3 = startS3Mock({
      basePath,
      pageKeys: 1_000,
      intercept: async ({ method }, { pathname }) => {
        if (this.#hold === undefined || method !== "PUT" || !pathname.endsWith(".db")) return undefined;
        this.heldSnapshots++;
        await this.#hold;
        return undefined;
      },
    });
    this.#front = bucketFront(outside.bucket, new URL(this.#s3.endpoint).origin, `${basePath}/backups`);
  }

  troubleOf(destination: string): Trouble {
    return destination === this.bucket ? this.outside.bucket : this.outside.directory;
  }

  get all(): string[] {
    return [this.folder, this.bucket];
  }

  flags(): string[] {
    return [
      `--s3-endpoint=${this.#front.origin}${basePath}`,
      `--s3-credentials-file=${this.#credentialsFile}`,
    ];
  }

  names(destination: string): string[] {
    if (destination === this.bucket)
      return [...this.#s3.objects.keys()].map((key) => key.slice(bucketPrefix.length));
    if (!existsSync(this.#share)) return [];
    return readdirSync(this.#share, { recursive: true, encoding: "utf8" }).filter((name) =>
      statSync(join(this.#share, name), { throwIfNoEntry: false })?.isFile(),
    );
  }

  /** Undefined if the leader has removed or renamed the file meanwhile. */
  read(destination: string, name: string): Buffer | undefined {
    if (destination === this.bucket) return this.#s3.objects.get(bucketPrefix + name);
    try {
      return readFileSync(join(this.#share, name));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      return undefined;
    }
  }

  remove(destination: string, name: string): void {
    if (destination === this.bucket) this.#s3.objects.delete(bucketPrefix + name);
    else rmSync(join(this.#share, name), { force: true });
  }

  /** Delays the uploads of snapshots to the bucket, but not those of the log. Returns the function that ends this. */
  holdSnapshots(): () => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#hold = promise;
    this.heldSnapshots = 0;
    return () => {
      this.#hold = undefined;
      resolve();
    };
  }

  unmount(leavesMountPoint: boolean): void {
    this.#share = `${this.folder}-unmounted`;
    renameSync(this.folder, this.#share);
    if (leavesMountPoint) mkdirSync(this.folder);
  }

  /** Returns the files that were written under the mount point meanwhile. */
  mount(): string[] {
    const written = existsSync(this.folder) ? readdirSync(this.folder) : [];
    rmSync(this.folder, { recursive: true, force: true });
    renameSync(this.#share, this.folder);
    this.#share = this.folder;
    return written;
  }

  close(): void {
    this.directoryFaults.close();
    this.#front.close();
    this.#s3[Symbol.dispose]();
  }
}
