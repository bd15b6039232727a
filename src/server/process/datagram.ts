/** Sends datagrams to Unix sockets through libc. systemd and journald need this, and Bun has no API for it. */
import { constants } from "node:os";
import { errorNumber, libc, openLibrary } from "../../storage/libc";

/** From sys/socket.h. These values are the same on every Linux. */
const familyUnix = 1;
const typeDatagram = 2;
const closeOnExec = 0o2000000;
/** MSG_DONTWAIT: do not block if the receiver's queue is full. MSG_NOSIGNAL: no SIGPIPE if the receiver is gone. */
const sendFlags = 0x40 | 0x4000;

const calls = {
  socket: { args: ["i32", "i32", "i32"], returns: "i32" },
  sendto: { args: ["i32", "ptr", "u64", "i32", "ptr", "u32"], returns: "i64" },
} as const;

let library: ReturnType<typeof openLibrary<typeof calls>> | undefined;

/** Sends one datagram. Returns 0, or the error number. */
export type SendDatagram = (bytes: Uint8Array) => number;

/** Builds a `struct sockaddr_un`. `name` is a file path, or "@name" for a socket in the abstract namespace. */
export function unixAddress(name: string): Buffer {
  const path = name.startsWith("@") ? `\0${name.slice(1)}` : `${name}\0`;
  const family = Buffer.alloc(2);
  // `sun_family` is in native byte order, and Bun runs only on little-endian processors.
  family.writeUInt16LE(familyUnix);
  return Buffer.concat([family, Buffer.from(path)]);
}

/**
 * Returns a function that sends datagrams to the Unix socket `name`. Throws when there is no C library or no free file
 * descriptor.
 */
export function datagramsTo(name: string): SendDatagram {
  library ??= openLibrary(calls);
  const { socket, sendto } = library;
  const descriptor = socket(familyUnix, typeDatagram | closeOnExec, 0);
  const failure = (): number => {
    const loaded = libc();
    return (loaded && errorNumber(loaded)) || constants.errno.EIO;
  };
  if (descriptor < 0) throw new Error(`cannot open a socket to ${name}: error ${failure()}`);
  const address = unixAddress(name);
  return (bytes) =>
    Number(sendto(descriptor, bytes, bytes.length, sendFlags, address, address.length)) < 0 ? failure() : 0;
}
