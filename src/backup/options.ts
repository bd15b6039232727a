/** The settings of backups, from flags or from the replicated schedule. */

/** A validated backup schedule. The values have the syntax of the flags. */
export interface BackupSchedule {
  readonly when: string;
  readonly to: readonly string[];
  readonly keep: string;
  /** How often the Raft log is archived: a duration, or "off". */
  readonly logInterval: string;
  /** A duration, or "auto". An alarm is raised when the newest good backup is older than this. */
  readonly maxAge: string;
}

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
