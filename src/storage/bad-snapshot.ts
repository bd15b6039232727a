/** Thrown when a snapshot, or a file of etcd, cannot be used. The message gives the reason. */
export class BadSnapshot extends Error {
  override readonly name = "BadSnapshot";
}
