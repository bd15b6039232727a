/** Records which files were copied to /etc/keelson, and the original path of each. */
import { hash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import type { Variables } from "./environment-file";
import { filesIn } from "./settings";
import { paths, textIn } from "./system";

export interface CopiedFile {
  readonly original: string;
  readonly path: string;
  /** The checksum from when the original and the copy were last equal. It shows which of them has changed. */
  readonly checksum: string;
  /** The owner of the original. */
  readonly uid: number;
  /** The original was missing at some time, so a new file at its path may be unrelated. */
  readonly wasDeleted?: boolean;
}

/** The file or directory that a setting names. */
export interface Copy {
  readonly variable: string;
  readonly path: string;
  /** Undefined in the entries that later installers added for the copies of release 0.5.0, which kept no record. */
  readonly original?: string;
  readonly files: readonly CopiedFile[];
  /** Optional files that the original directory did not have. */
  readonly absent?: readonly string[];
  /** Set for a configuration file, whose copy is part of the environment file. */
  readonly isConverted?: boolean;
}

export const checksumOf = (content: string | Uint8Array): string => hash("sha256", content);
export const readCopies = (): Copy[] => JSON.parse(textIn(paths.copies) ?? "[]") as Copy[];

export const isInUse = ({ variable, path, isConverted }: Copy, variables: Variables): boolean =>
  isConverted || filesIn(variables).some((one) => one.variable === variable && one.path === path);

export const isUnedited = ({ path, checksum }: CopiedFile): boolean =>
  existsSync(path) && checksumOf(readFileSync(path)) === checksum;
