/** The settings of backups, from flags or from the replicated schedule. */

export type { BackupSchedule } from "../state/backup-records";

/** Settings that are undefined are taken from the AWS environment variables. */
export interface S3Settings {
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
  readonly credentialsFile: string | undefined;
  /** Whether the bucket is named in the path or in the host name. Default "auto": the path, unless that is refused. */
  readonly addressingStyle?: "auto" | "path" | "virtual" | undefined;
  /** Whether credentials come from the EC2 instance metadata service. Default false. */
  readonly instanceRole?: boolean | undefined;
}

/** `--restore-from`, and the flags that narrow it. At most one of `backup` and `revision` is set. */
export interface RestoreSource {
  readonly destination: string;
  readonly series?: string | undefined;
  readonly backup?: string | undefined;
  readonly revision?: number | undefined;
}
