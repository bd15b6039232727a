/** Finds the URL of a bucket. The endpoint is local to this process, and is never replicated. */
import { isIP } from "node:net";
import type { S3Settings } from "./options";
import { invalid } from "./backup-error";

export type Variables = Readonly<Record<string, string | undefined>>;

export interface S3Server {
  /** A URL without a trailing slash. It may have a path. */
  readonly endpoint: string;
  readonly region: string;
  /** Default "auto". */
  readonly addressingStyle?: S3Settings["addressingStyle"];
  /** The CA certificates that verify the server. Default: those of the system. */
  readonly caFile?: string | undefined;
}

/** The domains of AWS partitions other than the global one, by the prefix of their regions. */
const partitionDomains = [
  ["cn-", "amazonaws.com.cn"],
  ["eusc-", "amazonaws.eu"],
  ["us-iso-", "c2s.ic.gov"],
  ["us-isob-", "sc2s.sgov.gov"],
] as const;

export function regionOf(settings: S3Settings, environment: Variables): string {
  return settings.region || environment["AWS_REGION"] || environment["AWS_DEFAULT_REGION"] || "us-east-1";
}

/** The endpoint that the environment names for an AWS service, or else Amazon's for the region. */
export function serviceEndpoint(service: "s3" | "sts", region: string, environment: Variables): string {
  const variable = [`AWS_ENDPOINT_URL_${service.toUpperCase()}`, "AWS_ENDPOINT_URL"].find(
    (name) => environment[name],
  );
  if (variable !== undefined) return parseEndpoint(environment[variable]!, variable);
  if (!/^[a-z\d-]+$/i.test(region))
    throw invalid(`invalid S3 region ${JSON.stringify(region)}: use a name such as eu-west-1`);
  const domain = partitionDomains.find(([prefix]) => region.startsWith(prefix))?.[1] ?? "amazonaws.com";
  return `https://${service}.${region}.${domain}`;
}

export function s3ServerOf(settings: S3Settings, environment: Variables): S3Server {
  const region = regionOf(settings, environment);
  return {
    endpoint: settings.endpoint
      ? parseEndpoint(settings.endpoint)
      : serviceEndpoint("s3", region, environment),
    region,
    addressingStyle: settings.addressingStyle,
    caFile: environment["AWS_CA_BUNDLE"] || undefined,
  };
}

/** Normalizes an endpoint URL. The error does not quote it, because it may contain a password. */
export function parseEndpoint(text: string, name = "the S3 endpoint"): string {
  const url = URL.parse(text);
  if (url !== null && /^https?:$/.test(url.protocol) && url.href === url.origin + url.pathname)
    return url.href.replace(/\/+$/, "");
  throw invalid(`${name} must have the form https://host[:port][/path], without credentials or parameters`);
}

/** The URL of a bucket, without a trailing slash. A virtual-hosted URL has the bucket in its host name. */
export function bucketUrl(endpoint: string, bucket: string, isVirtualHosted: boolean): string {
  if (!isVirtualHosted) return `${endpoint}/${bucket}`;
  const { hostname } = new URL(endpoint);
  if (isIP(hostname) !== 0 || hostname.startsWith("[") || /[A-Z]/.test(bucket)) {
    throw invalid(
      `virtual-hosted addressing requires a host name in --s3-endpoint and a lowercase bucket name: ${endpoint}, ${bucket}`,
    );
  }
  return endpoint.replace("://", `://${bucket}.`);
}
