/** Where backups go: a folder, or a bucket with a prefix. */
import { isAbsolute, resolve } from "node:path";
import { invalid } from "./backup-error";

export type Destination =
  | { readonly kind: "folder"; readonly text: string }
  /** `prefix` is empty or ends with a slash. */
  | { readonly kind: "bucket"; readonly text: string; readonly bucket: string; readonly prefix: string };

const lengthMax = 512;

export function isUrl(text: string): boolean {
  return /^[a-z][a-z\d+]*:\/\//i.test(text);
}

/** Resolves a destination from the command line against the working directory. URLs are returned unchanged. */
export function fromWorkingDirectory(text: string): string {
  return isUrl(text) ? text : resolve(text);
}

/** Parses a destination. The result's `text` is normalized, so equal destinations have equal texts. */
export function parseDestination(text: string): Destination {
  if (Buffer.byteLength(text) > lengthMax || /\p{Cc}/u.test(text))
    throw invalid(`a destination must not exceed ${lengthMax} bytes or contain control characters`);
  if (isAbsolute(text)) return { kind: "folder", text: resolve(text) };
  // The error does not quote the URL, which may contain a secret.
  if (/[@?]/.test(text)) {
    throw invalid(
      "s3://bucket/prefix must not contain credentials or parameters; use the --s3-* flags instead",
    );
  }
  const [, bucket, path = ""] = /^s3:\/\/([a-z\d][\w.-]{2,254})(\/.*)?$/i.exec(text) ?? [];
  if (bucket === undefined) throw invalid(`"${text}" is neither an absolute path nor s3://bucket/prefix`);
  const parts = path.split("/").filter((part) => part !== "");
  if (parts.some((part) => !/^[\w.=-]+$/.test(part) || /^\.+$/.test(part)))
    throw invalid(`the prefix of "${text}" may contain only letters, digits and . _ = - /`);
  const prefix = parts.map((part) => `${part}/`).join("");
  return { kind: "bucket", text: `s3://${[bucket, ...parts].join("/")}`, bucket, prefix };
}

/** Extracts the backup's name and series from a file name. Returns undefined if the file is not part of a backup. */
export function parseFileName(file: string): { name: string; series: string } | undefined {
  const found = /^(\d{8}T\d{6}Z-([0-9a-f]{8})-[0-9a-f]{6})\.(?:db|json)(?:\.part)?$/.exec(file);
  return found === null ? undefined : { name: found[1]!, series: found[2]! };
}
