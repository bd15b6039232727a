/**
 * Sent with a write so that retries take effect only once. Requests with the same idempotency key must be identical.
 */
export interface Idempotency {
  readonly key: Uint8Array;
  /** SHA-256 of the request's contents. Detects a key that is used again for another request. */
  readonly requestHash: Uint8Array;
}
