/** Finds the S3 endpoint and credentials. They are local to this process, and are never replicated or shown. */
import { readFileSync } from "node:fs";
import { readSavedText } from "../../saved-text";
import type { S3Settings } from "../../server-options";
import { BackupError } from "../backup-error";

export interface S3Access {
  readonly endpoint: string;
  readonly region: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string;
}

type Variables = Readonly<Record<string, string | undefined>>;

/** Reads the credentials again at each call, so that keys rotated in the file take effect at once. */
export function readS3Access(settings: S3Settings, environment: Variables): S3Access {
  const region =
    settings.region || environment["AWS_REGION"] || environment["AWS_DEFAULT_REGION"] || "us-east-1";
  const endpoint = settings.endpoint || environment["AWS_ENDPOINT_URL_S3"] || environment["AWS_ENDPOINT_URL"];
  const file = settings.credentialsFile;
  const profile = environment["AWS_PROFILE"] || "default";
  const {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_SESSION_TOKEN: sessionToken = "",
  } = file ? readProfile(file, profile) : environment;
  if (!accessKeyId || !secretAccessKey) {
    throw new BackupError(
      "invalid",
      file
        ? `${file} needs aws_access_key_id and aws_secret_access_key in the profile [${profile}]`
        : "S3 needs credentials: give --s3-credentials-file, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    );
  }
  // If our credentials have no session token, Bun's S3 client takes one from these environment variables. Such a token
  // belongs to other credentials and must not be sent to this endpoint.
  const stray = ["S3_SESSION_TOKEN", "AWS_SESSION_TOKEN"].find((name) => environment[name]);
  if (sessionToken === "" && stray !== undefined)
    throw new BackupError("invalid", `${stray} does not belong to the S3 credentials in use; unset it`);
  return {
    endpoint: parseS3Endpoint(endpoint || `https://s3.${region}.amazonaws.com`),
    region,
    accessKeyId,
    secretAccessKey,
    sessionToken,
  };
}

export function parseS3Endpoint(text: string): string {
  const url = URL.parse(text);
  if (url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`) return url.origin;
  throw new BackupError(
    "invalid",
    "write the S3 endpoint as https://host:port, without user, bucket or path",
  );
}

/**
 * Reads one profile of an AWS credentials file. Lines before the first `[profile]` header are read too, so a plain file
 * of NAME=value lines also works.
 */
function readProfile(file: string, profile: string): Variables {
  let text: string;
  try {
    text = readSavedText(readFileSync(file));
  } catch (error) {
    const { code = "not text" } = error as NodeJS.ErrnoException;
    throw new BackupError("invalid", `cannot read the S3 credentials in ${file} (${code})`);
  }
  const values: Record<string, string> = {};
  let section = profile;
  for (const line of text.split(/[\r\n]+/).map((one) => one.trim())) {
    section = /^\[\s*(.*?)\s*\]/.exec(line)?.[1] ?? section;
    const [, name, , value = ""] = /^(?:export\s+)?(aws_\w+)\s*=\s*(["']?)(.*)\2$/i.exec(line) ?? [];
    if (name !== undefined && section === profile) values[name.toUpperCase()] = value;
  }
  return values;
}
