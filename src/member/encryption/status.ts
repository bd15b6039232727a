/** What a member reports about the encryption of its data directory. */

/** Describes each kind of remaining work, that is, each place where data may not have been converted yet. */
export const pendingTexts = {
  rows: "database rows are being converted",
  "unused-space": "the unused space in the database file is being erased",
  log: "older log segments are waiting to be removed",
  files: "saved snapshots, pending restore files or the saved key index are being converted",
  previews: "snapshots are open for browsing, or are being uploaded or verified; close them or wait",
  "previous-state":
    "the state from before a restore is retained; discard it with keelson restore --confirm ID",
  transfer: "a snapshot from another member, or a restore, is being installed",
  keys: "old data keys are being removed",
} as const;
export type Pending = keyof typeof pendingTexts;

export interface EncryptionStatus {
  /**
   * - "off" and "encrypted": all live files of the member have that form, including their unused space. The exception
   *   is the content of a staged restore file, whose keys stay in the ring until it is deleted.
   * - "waiting": there is a master key, but nothing is encrypted yet. `problem` says why.
   * - "encrypting": new data is encrypted with `dataKey`, and older data is being converted.
   * - "decrypting": there is no master key, and some data is still encrypted.
   */
  readonly state: "off" | "waiting" | "encrypting" | "encrypted" | "decrypting";
  /** From 0 to 1. It is 1 only in the states "off" and "encrypted". */
  readonly progress: number;
  readonly pending: readonly Pending[];
  /** The master key that the next start needs. */
  readonly masterKeyId?: string | undefined;
  /** Whether the stored key ring has been opened with that key alone. Only then can other keys be discarded. */
  readonly masterKeyVerified: boolean;
  /** The active data key. `uses` is an upper bound. */
  readonly dataKey?:
    | {
        readonly id: number;
        readonly fingerprint: string;
        readonly createdAtMs: number;
        readonly uses: number;
      }
    | undefined;
  readonly dataKeyCount: number;
  /** Why the last attempt at a step failed, or why rows are not being converted. The step is retried. */
  readonly problem?: string | undefined;
  /** Whether `problem` is that the master key cannot be used. */
  readonly masterKeyFailing?: boolean;
}
