/** Says where master keys come from. `storage/encryption/open-ring.ts` opens them. */

export interface MasterKeySource {
  readonly kind: "file" | "command" | "kms";
  /** Names the source in messages. */
  readonly flag: string;
  /** The path, the command, or the plugin's URL. A command may contain credentials. */
  readonly value: string;
}

export interface MasterKeySources {
  /** Absent if the data directory is not to be encrypted. */
  readonly key?: MasterKeySource | undefined;
  readonly oldKey?: MasterKeySource | undefined;
}
