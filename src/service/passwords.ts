/** Hashes and compares passwords with bcrypt, in another thread. */
import { refuse } from "../errors";
import { Gate } from "../api/gate";

/** bcrypt uses no further bytes of a password. */
export const passwordBytesMax = 72;
/**
 * How many passwords are hashed at the same time, and how many callers may wait. Each takes about 50 ms of
 * processor time, which the rest of the server needs as well.
 */
const hashesMax = 2;
const waitingMax = 1_000;

const gate = new Gate(hashesMax, waitingMax);

/** Returns the hash that is stored. Throws `passwordTooLong` as etcd does. */
export function hashPassword(password: string, cost: number): Promise<string> {
  if (Buffer.byteLength(password) > passwordBytesMax) throw refuse("passwordTooLong");
  return gate.pass(() => Bun.password.hash(bytesOf(password), { algorithm: "bcrypt", cost }));
}

/** Whether a stored hash was made of this password. */
export function isPassword(password: string, hash: Uint8Array): Promise<boolean> {
  const text = Buffer.from(hash).toString("latin1");
  return gate.pass(async () => {
    try {
      return await Bun.password.verify(bytesOf(password), text, "bcrypt");
    } catch {
      // A client may store any bytes as a hash. No password fits those.
      return false;
    }
  });
}

/**
 * Bun refuses an empty password. bcrypt ends each password with a zero byte and repeats it to 72 bytes, so an
 * empty one has the same hash as a zero byte.
 */
function bytesOf(password: string): Uint8Array {
  return Buffer.from(password === "" ? "\0" : password).subarray(0, passwordBytesMax);
}
