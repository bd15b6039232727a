/** A real S3 server on loopback: MinIO. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { killAtExit } from "./children";
import { condaTool, ensureDebianProgram, runToEnd } from "./install";
import { freePorts, scratchDir } from "./server";
import { untilAnswered } from "./until";

export const minioTool = condaTool("minio", "minio-server", "2025.01.20");

export type S3Server = Awaited<ReturnType<typeof startS3>>;

/** Starts a server with the bucket "backups", and the bucket "locked", in which Object Lock retains objects for a day. */
export async function startS3() {
  const directory = scratchDir("s3");
  const [port] = await freePorts(1);
  const endpoint = `http://127.0.0.1:${port}`;
  const accessKeyId = randomBytes(8).toString("hex");
  const secretAccessKey = randomBytes(16).toString("hex");
  const child = spawn(
    minioTool.ensure(),
    ["server", "--quiet", "--address", `127.0.0.1:${port}`, join(directory, "data")],
    {
      env: {
        HOME: directory,
        MINIO_ROOT_USER: accessKeyId,
        MINIO_ROOT_PASSWORD: secretAccessKey,
        MINIO_DOMAIN: "s3.localhost",
        MINIO_UPDATE: "off",
        MINIO_BROWSER: "off",
      },
      stdio: "ignore",
    },
  );
  const stop = () => void child.kill("SIGKILL");
  killAtExit(child);
  await untilAnswered("MinIO serves", async () => (await fetch(`${endpoint}/minio/health/cluster`)).ok);
  const signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", `${accessKeyId}:${secretAccessKey}`];
  const curl = (path: string, ...options: readonly string[]) =>
    runToEnd([
      ensureDebianProgram("curl"),
      "-fsS",
      "--retry",
      "5",
      "--noproxy",
      "*",
      ...signed,
      ...options,
      `${endpoint}/${path}`,
    ]);
  curl("backups", "-X", "PUT");
  curl("locked", "-X", "PUT", "-H", "x-amz-bucket-object-lock-enabled: true");
  const retention = Bun.XML.stringify({
    ObjectLockConfiguration: {
      ObjectLockEnabled: "Enabled",
      Rule: { DefaultRetention: { Mode: "COMPLIANCE", Days: 1 } },
    },
  })!;
  const payloadHash = `x-amz-content-sha256: ${Bun.SHA256.hash(retention, "hex")}`;
  curl("locked?object-lock=", "-X", "PUT", "-H", payloadHash, "--data-binary", retention);
  const credentialsFile = join(directory, "credentials");
  writeFileSync(
    credentialsFile,
    `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`,
    { mode: 0o600 },
  );
  const region = "us-east-1";
  return {
    access: { endpoint, region, accessKeyId, secretAccessKey, sessionToken: "" },
    settings: { endpoint, region, credentialsFile },
    flags: ["--s3-endpoint", endpoint, "--s3-region", region, "--s3-credentials-file", credentialsFile],
    stop,
  };
}
