/** Hashes and compares passwords with bcrypt, in another thread. */
import { availableParallelism } from "node:os";
import { refuse } from "../../base/errors";
import type { Trace } from "../../base/trace";
import { Gate } from "../../api/gate";

/** bcrypt ignores everything after the first 72 bytes of a password. */
export const passwordBytesMax = 72;
/**
 * How many passwords are hashed at the same time, and how many callers may wait. One hash takes about 50 ms of CPU
 * time, so unlimited hashing would starve the rest of the server. The thread pool may have as few as two
 * threads. One must stay free to sync the Raft log, because a hash with a high cost takes minutes.
 */
const hashesMax = availableParallelism() > 2 ? 2 : 1;
const waitingMax = 1_000;

const gate = new Gate(hashesMax, waitingMax);

/** Returns the bcrypt hash of a password. Throws `passwordTooLong` as etcd does. */
export function hashPassword(password: string, cost: number): Promise<string> {
  if (Buffer.byteLength(password) > passwordBytesMax) throw refuse("passwordTooLong");
  return gate.pass(() => Bun.password.hash(bytesOf(password), { algorithm: "bcrypt", cost }));
}

/** Whether a password matches a stored hash. `trace` enters the stage "execute" when it is the comparison's turn. */
export function isPassword(password: string, hash: Uint8Array, trace?: Trace): Promise<boolean> {
  const text = Buffer.from(hash).toString("latin1");
  return gate.pass(async () => {
    trace?.enter("execute", performance.now());
    try {
      return await Bun.password.verify(bytesOf(password), text, "bcrypt");
    } catch {
      // The stored hash is malformed, which is possible because clients can supply `hashedPassword`
      // themselves.
      return false;
    }
  });
}

/**
 * Returns the bytes to hash. Bun refuses an empty password, so "\0" is used instead. Both have the same hash,
 * because bcrypt appends a zero byte and repeats the result to 72 bytes.
 */
function bytesOf(password: string): Uint8Array {
  return Buffer.from(password === "" ? "\0" : password).subarray(0, passwordBytesMax);
}
