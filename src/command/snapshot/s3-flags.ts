/** The options with which the snapshot commands access S3. They have the same names and variables as the server's. */
import { type Command, Option } from "commander";
import type { S3Settings } from "../../backup/options";
import { BadUsage } from "../../config/bad-usage";
import { BadValue, boolean } from "../../config/flag-types";

export interface S3Flags {
  readonly s3Endpoint?: string;
  readonly s3Region?: string;
  readonly s3CredentialsFile?: string;
  readonly s3InstanceRole?: boolean;
  readonly s3AddressingStyle?: S3Settings["addressingStyle"];
}

const instanceRoleVariable = "KEELSON_S3_INSTANCE_ROLE";

export function addS3Flags(command: Command): void {
  command
    .addOption(
      new Option("--s3-endpoint <url>", "unless given, AWS_ENDPOINT_URL or Amazon's").env(
        "KEELSON_S3_ENDPOINT",
      ),
    )
    .addOption(
      new Option("--s3-region <region>", "unless given, AWS_REGION or us-east-1").env("KEELSON_S3_REGION"),
    )
    .addOption(
      new Option(
        "--s3-credentials-file <path>",
        "unless given, the AWS_* variables: keys, web identity or container",
      ).env("KEELSON_S3_CREDENTIALS_FILE"),
    )
    .option(
      "--s3-instance-role",
      `get credentials from the role of this EC2 instance (env: ${instanceRoleVariable})`,
    )
    .addOption(
      new Option("--s3-addressing-style <style>", "whether the bucket is named in the path or the host name")
        .choices(["auto", "path", "virtual"])
        .env("KEELSON_S3_ADDRESSING_STYLE"),
    );
}

export function s3SettingsOf(flags: S3Flags): S3Settings {
  const instanceRole = flags.s3InstanceRole ?? instanceRoleFromEnvironment();
  if (instanceRole && flags.s3CredentialsFile)
    throw new BadUsage(
      "--s3-instance-role cannot be combined with --s3-credentials-file; remove one of them",
    );
  return {
    endpoint: flags.s3Endpoint,
    region: flags.s3Region,
    credentialsFile: flags.s3CredentialsFile,
    addressingStyle: flags.s3AddressingStyle,
    instanceRole,
  };
}

/** Commander would turn the option on for any value of its variable, including "false". */
function instanceRoleFromEnvironment(): boolean {
  try {
    return boolean.parse(process.env[instanceRoleVariable] || "false");
  } catch (error) {
    throw error instanceof BadValue ? new BadUsage(`${instanceRoleVariable}: ${error.message}`) : error;
  }
}
