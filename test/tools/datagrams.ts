/** A Unix socket that receives datagrams, like the one that systemd has for its services. */
import { constants } from "node:fs";
import { unixAddress } from "../../src/server/process/datagram";
import { openLibrary } from "../../src/storage/libc";

const calls = {
  socket: { args: ["i32", "i32", "i32"], returns: "i32" },
  bind: { args: ["i32", "ptr", "u32"], returns: "i32" },
  recv: { args: ["i32", "ptr", "u64", "i32"], returns: "i64" },
  close: { args: ["i32"], returns: "i32" },
} as const;

const familyUnix = 1;
const typeDatagram = 2;
const withoutWaiting = 0x40;

export class DatagramReceiver {
  readonly #library = openLibrary(calls);
  readonly #descriptor: number;

  /** `name` is a path, or begins with "@" for a socket without a file. */
  constructor(readonly name: string) {
    this.#descriptor = this.#library.socket(familyUnix, typeDatagram | constants.O_NONBLOCK, 0);
    const address = unixAddress(name);
    if (this.#library.bind(this.#descriptor, address, address.length) !== 0) {
      throw new Error(`${name} cannot be bound`);
    }
  }

  /** Returns the next datagram, or undefined if none arrives in time. */
  async next(timeoutMs = 10_000): Promise<string | undefined> {
    const buffer = new Uint8Array(4096);
    const deadline = performance.now() + timeoutMs;
    while (performance.now() < deadline) {
      const length = Number(this.#library.recv(this.#descriptor, buffer, buffer.length, withoutWaiting));
      if (length >= 0) return new TextDecoder().decode(buffer.subarray(0, length));
      await Bun.sleep(10);
    }
    return undefined;
  }

  close(): void {
    this.#library.close(this.#descriptor);
  }
}
