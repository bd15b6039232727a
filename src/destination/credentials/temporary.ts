/** Fetches temporary credentials: from STS, a container agent, the instance metadata service, or a program. */
import { setTimeout as sleep } from "node:timers/promises";
import { fetchMember, fetchServer } from "../../client/direct-fetch";
import { BackupError } from "../backup-error";
import type { Variables } from "../s3-address";
import {
  codeOf,
  isCertificateError,
  isTransient,
  memberAt,
  parseXml,
  readText,
  ServiceError,
  textAt,
} from "../s3-response";
import type { TemporaryCredentials } from "./cache";
import { readCredentialFile, tlsFor } from "./files";
import type { TemporarySource } from "./source";

const requestTimeoutMs = 10_000;
const processTimeoutMs = 30_000;
const responseBytesMax = 256 * 1024;

/** Throws a `BackupError` that names the source and the fix. It never quotes a response, which may hold secrets. */
export async function fetchCredentials(
  source: TemporarySource,
  environment: Variables,
  caFile: string | undefined,
): Promise<TemporaryCredentials> {
  try {
    switch (source.kind) {
      case "webIdentity":
        return await withRetries(() => assumeRole(source, caFile));
      case "container":
        return await withRetries(() => askContainerAgent(new URL(source.url), environment, caFile));
      case "instanceRole":
        return await withRetries(() => askInstanceMetadata(source.endpoint));
      case "process":
        return await runProcess(source.command, environment);
    }
  } catch (error) {
    if (error instanceof BackupError) throw error;
    const { name, fix } = describe(source);
    const advice = isCertificateError(error)
      ? "set AWS_CA_BUNDLE to the CA that signed its certificate"
      : fix;
    throw new BackupError(
      "unavailable",
      `cannot get S3 credentials from ${name} (${codeOf(error)}); ${advice}`,
    );
  }
}

const retryDelaysMs = [100, 400];

async function withRetries(ask: () => Promise<TemporaryCredentials>): Promise<TemporaryCredentials> {
  for (const delayMs of retryDelaysMs) {
    try {
      return await ask();
    } catch (error) {
      if (!isTransient(error)) throw error;
      await sleep(delayMs);
    }
  }
  return ask();
}

function describe(source: TemporarySource): { readonly name: string; readonly fix: string } {
  switch (source.kind) {
    case "webIdentity":
      return {
        name: `STS at ${source.endpoint}`,
        fix: `check that it is reachable, and that the role ${source.roleArn} trusts the token in ${source.tokenFile}`,
      };
    case "container":
      return {
        name: `the container agent at ${new URL(source.url).origin}`,
        fix: "check that it is running, and that the task or pod has a role",
      };
    case "instanceRole":
      return {
        name: `the instance metadata service at ${source.endpoint}`,
        fix:
          "check that the instance has a role and, if Keelson runs in a container, that the metadata hop " +
          "limit is at least 2",
      };
    case "process":
      return {
        name: "credential_process",
        fix: "run the command as the member's user, and check its output",
      };
  }
}

/** Redirects are not followed, because the request may carry a token. */
function limited(init: RequestInit): RequestInit {
  return { ...init, redirect: "manual", signal: AbortSignal.timeout(requestTimeoutMs) };
}

async function textOf(response: Response): Promise<string> {
  const text = await readText(response.body, responseBytesMax);
  if (response.ok) return text;
  throw new ServiceError(
    textAt(parseXml(text), "ErrorResponse", "Error", "Code") || `Http${response.status}`,
    response.status,
  );
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new ServiceError("InvalidJson");
  }
}

/** All sources use the same field names, except for the session token. */
function credentialsOf(fields: unknown): TemporaryCredentials {
  const [accessKeyId, secretAccessKey] = [textAt(fields, "AccessKeyId"), textAt(fields, "SecretAccessKey")];
  const sessionToken = textAt(fields, "SessionToken") || textAt(fields, "Token");
  if (accessKeyId === "" || secretAccessKey === "") throw new ServiceError("MissingKeys");
  const expiration = textAt(fields, "Expiration");
  const expiresAtMs = expiration === "" ? Infinity : Date.parse(expiration);
  if (Number.isNaN(expiresAtMs)) throw new ServiceError("InvalidExpiration");
  return { credentials: { accessKeyId, secretAccessKey, sessionToken }, expiresAtMs };
}

async function assumeRole(
  { endpoint, tokenFile, roleArn, sessionName }: Extract<TemporarySource, { kind: "webIdentity" }>,
  caFile: string | undefined,
): Promise<TemporaryCredentials> {
  const body = new URLSearchParams({
    Action: "AssumeRoleWithWebIdentity",
    Version: "2011-06-15",
    RoleArn: roleArn,
    RoleSessionName: sessionName,
    WebIdentityToken: (await readCredentialFile(tokenFile)).trim(),
  }).toString();
  const headers = { "content-type": "application/x-www-form-urlencoded" };
  const { origin, pathname } = new URL(endpoint);
  const tls = await tlsFor(origin, caFile);
  const response = await fetchServer(origin, pathname, limited({ method: "POST", headers, body }), tls);
  const path = ["AssumeRoleWithWebIdentityResponse", "AssumeRoleWithWebIdentityResult", "Credentials"];
  return credentialsOf(memberAt(parseXml(await textOf(response)), ...path));
}

/** The agent and the metadata service belong to this host, so `fetchMember` is used: it bypasses proxies. */
async function askContainerAgent(
  { origin, pathname, search }: URL,
  environment: Variables,
  caFile: string | undefined,
): Promise<TemporaryCredentials> {
  const tokenFile = environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"];
  const token = tokenFile
    ? await readCredentialFile(tokenFile)
    : environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"];
  const headers = token ? { authorization: token.trim() } : {};
  const tls = await tlsFor(origin, caFile);
  const response = await fetchMember(origin, pathname + search, limited({ headers }), tls);
  return credentialsOf(parseJson(await textOf(response)));
}

/** Uses version 2 of the metadata service, which requires a session token. */
async function askInstanceMetadata(endpoint: string): Promise<TemporaryCredentials> {
  const ask = async (method: string, path: string, headers: Record<string, string>): Promise<string> =>
    (await textOf(await fetchMember(endpoint, `/latest/${path}`, limited({ method, headers })))).trim();
  const token = await ask("PUT", "api/token", { "x-aws-ec2-metadata-token-ttl-seconds": "60" });
  const headers = { "x-aws-ec2-metadata-token": token };
  const roles = "meta-data/iam/security-credentials/";
  const [role = ""] = (await ask("GET", roles, headers)).split(/\s/);
  if (!/^[\w+=,.@-]+$/.test(role)) throw new ServiceError("NoRole");
  return credentialsOf(parseJson(await ask("GET", roles + role, headers)));
}

/** Runs the command without a shell, which container images may lack. Its stderr is discarded: it may hold secrets. */
async function runProcess(command: string, environment: Variables): Promise<TemporaryCredentials> {
  const words = (command.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? []).map((word) =>
    word.replace(/"([^"]*)"|'([^']*)'/g, "$1$2"),
  );
  const child = Bun.spawn(words, { env: environment, stdio: ["ignore", "pipe", "ignore"] });
  const timeout = Promise.withResolvers<never>();
  const timer = setTimeout(() => timeout.reject(new ServiceError("Timeout")), processTimeoutMs);
  try {
    const finished = Promise.all([readText(child.stdout, responseBytesMax), child.exited]);
    const [output, exitCode] = await Promise.race([finished, timeout.promise]);
    if (exitCode !== 0) throw new ServiceError(`ExitCode${exitCode}`);
    const fields = parseJson(output);
    if (memberAt(fields, "Version") !== 1) throw new ServiceError("VersionIsNot1");
    return credentialsOf(fields);
  } finally {
    clearTimeout(timer);
    child.kill("SIGKILL");
  }
}
