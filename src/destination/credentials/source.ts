/** Decides where the S3 credentials come from. Flags take precedence over variables. */
import { wrongFileOf } from "../../base/files/paste-mistakes";
import type { S3Settings } from "../options";
import { invalid } from "../backup-error";
import { parseEndpoint, regionOf, serviceEndpoint, type Variables } from "../s3-address";
import { isLoopbackHost } from "../../base/net/loopback";

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  /** Empty for long-term keys. */
  readonly sessionToken: string;
}

export type TemporarySource =
  | { readonly kind: "process"; readonly command: string }
  | {
      readonly kind: "webIdentity";
      readonly endpoint: string;
      readonly tokenFile: string;
      readonly roleArn: string;
      readonly sessionName: string;
    }
  | { readonly kind: "container"; readonly url: string }
  | { readonly kind: "instanceRole"; readonly endpoint: string };

type Source = { readonly kind: "keys"; readonly credentials: Credentials } | TemporarySource;

const ecsHost = "169.254.170.2";
/** Besides loopback, only the agents of ECS and of EKS Pod Identity may be asked without TLS. */
const containerHosts: ReadonlySet<string> = new Set([ecsHost, "169.254.170.23", "[fd00:ec2::23]"]);

/** The files in which the profile is looked up. Values in later files override those in earlier ones. */
export function profileFiles(settings: S3Settings, environment: Variables): string[] {
  if (settings.credentialsFile) return [settings.credentialsFile];
  if (settings.instanceRole || keysOf(environment) || environment["AWS_WEB_IDENTITY_TOKEN_FILE"]) return [];
  return ["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"].flatMap((name) => environment[name] || []);
}

/** `profileTexts` are the contents of {@link profileFiles}. Throws a `BackupError` if there is no usable source. */
export function chooseSource(
  settings: S3Settings,
  environment: Variables,
  profileTexts: readonly string[],
): Source {
  const webIdentity = (tokenFile: string, roleArn: string, sessionName?: string): Source => ({
    kind: "webIdentity",
    endpoint: serviceEndpoint("sts", regionOf(settings, environment), environment),
    tokenFile,
    roleArn,
    sessionName: sessionName || "keelson",
  });
  if (profileTexts.length > 0) {
    const name = environment["AWS_PROFILE"] || "default";
    const files = profileFiles(settings, environment).join(" or ");
    const profile: Variables = Object.assign({}, ...profileTexts.map((text) => readProfile(text, name)));
    const { WEB_IDENTITY_TOKEN_FILE: tokenFile, ROLE_ARN: roleArn, CREDENTIAL_PROCESS: command } = profile;
    if (tokenFile && roleArn) return webIdentity(tokenFile, roleArn, profile["ROLE_SESSION_NAME"]);
    const source = keysOf(profile) ?? (command ? { kind: "process", command } : undefined);
    if (source !== undefined) return source;
    // A configuration file may hold only other settings, such as the region.
    if (settings.credentialsFile || roleArn || containerUrl(environment) === undefined) {
      const wrong = wrongFileOf(profileTexts.at(-1)!) ?? foreignFormatOf(profileTexts.at(-1)!);
      throw invalid(
        `${files} must contain aws_access_key_id and aws_secret_access_key in the profile [${name}], or credential_process, or role_arn with web_identity_token_file${wrong ? `: it ${wrong}` : ""}`,
      );
    }
  }
  if (settings.instanceRole) return { kind: "instanceRole", endpoint: metadataEndpoint(environment) };
  const keys = keysOf(environment);
  if (keys !== undefined) return keys;
  const { AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile, AWS_ROLE_ARN: roleArn } = environment;
  if (tokenFile && !roleArn) throw invalid("AWS_WEB_IDENTITY_TOKEN_FILE is set, but AWS_ROLE_ARN is not");
  if (tokenFile && roleArn) return webIdentity(tokenFile, roleArn, environment["AWS_ROLE_SESSION_NAME"]);
  const url = containerUrl(environment);
  if (url !== undefined) return { kind: "container", url };
  throw invalid(
    "S3 credentials are required: pass --s3-credentials-file or --s3-instance-role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
  );
}

/** Detects the formats in which AWS and MinIO tools export access keys. */
function foreignFormatOf(text: string): string | undefined {
  if (/^\s*\{/.test(text)) return "is JSON";
  return /Access key ID,/i.test(text) ? "is CSV" : undefined;
}

function keysOf(values: Variables): Source | undefined {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = values;
  if (!accessKeyId || !secretAccessKey) return undefined;
  const sessionToken = values["AWS_SESSION_TOKEN"] ?? "";
  return { kind: "keys", credentials: { accessKeyId, secretAccessKey, sessionToken } };
}

function containerUrl(environment: Variables): string | undefined {
  const relative = environment["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"];
  if (relative) return `http://${ecsHost}/${relative.replace(/^\//, "")}`;
  const full = environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"];
  if (!full) return undefined;
  const { protocol, hostname = "", href = "" } = URL.parse(full) ?? {};
  const isLocal = containerHosts.has(hostname) || isLoopbackHost(hostname);
  if (protocol === "https:" || (protocol === "http:" && isLocal)) return href;
  throw invalid(
    "AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, or point to a loopback address or the ECS or EKS agent",
  );
}

function metadataEndpoint(environment: Variables): string {
  if (environment["AWS_EC2_METADATA_DISABLED"]?.toLowerCase() === "true")
    throw invalid(
      "--s3-instance-role requires the instance metadata service, but AWS_EC2_METADATA_DISABLED is true",
    );
  const variable = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
  const isIpv6 = environment[`${variable}_MODE`]?.toLowerCase() === "ipv6";
  return parseEndpoint(
    environment[variable] || (isIpv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254"),
    variable,
  );
}

/**
 * Reads one profile of an AWS credentials or configuration file, with names in upper case. Lines before the first
 * header are read too, so a plain file of NAME=value lines also works.
 */
function readProfile(text: string, profile: string): Variables {
  const values: Record<string, string> = {};
  let section = profile;
  for (const line of text.split(/[\r\n]+/).map((one) => one.trim())) {
    section = /^\[\s*(?:profile\s+)?(.*?)\s*\]/.exec(line)?.[1] ?? section;
    const [, given, value = ""] = /^(?:export\s+)?(\w+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (given === undefined || section !== profile) continue;
    const name = given.toUpperCase();
    // The quotes in a command separate its arguments.
    values[name] = name === "CREDENTIAL_PROCESS" ? value : value.replace(/^(["'])(.*)\1$/, "$2");
  }
  return values;
}
