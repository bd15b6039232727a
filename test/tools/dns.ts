/** A DNS server for the addresses (A) and services (SRV) that a test gives it. */

/** Read for every query, so a test may change it. */
export interface Zone {
  readonly addresses: Readonly<Record<string, string | readonly string[]>>;
  readonly services: Readonly<Record<string, readonly { readonly name: string; readonly port: number }[]>>;
}

const typeA = 1;
const typeSrv = 33;
const classInternet = 1;

function labels(name: string): Buffer {
  const parts = name.split(".").map((label) => Buffer.from([label.length, ...Buffer.from(label)]));
  return Buffer.concat([...parts, Buffer.alloc(1)]);
}

/** Encodes an answer for the name in the question, which begins at byte 12. */
function record(type: number, data: Buffer): Buffer {
  const head = Buffer.alloc(12);
  head.writeUInt16BE(0xc00c, 0);
  head.writeUInt16BE(type, 2);
  head.writeUInt16BE(classInternet, 4);
  head.writeUInt32BE(1, 6);
  head.writeUInt16BE(data.length, 10);
  return Buffer.concat([head, data]);
}

function answersOf(zone: Zone, name: string, type: number): Buffer[] {
  if (type === typeA) {
    const addresses = [zone.addresses[name] ?? []].flat();
    return addresses.map((address) => record(type, Buffer.from(address.split(".").map(Number))));
  }
  if (type !== typeSrv) return [];
  return (zone.services[name] ?? []).map((service) => {
    const numbers = Buffer.alloc(6);
    numbers.writeUInt16BE(service.port, 4);
    return record(type, Buffer.concat([numbers, labels(service.name)]));
  });
}

/** Starts the server. It answers questions about the names in `zone`. All other names do not exist. */
export async function startDns(
  zone: Zone,
  port = 0,
  hostname = "127.0.0.1",
): Promise<{ readonly port: number; stop(): void }> {
  const socket = await Bun.udpSocket({
    port,
    hostname,
    socket: {
      // The same report can arrive here.
      error() {},
      data(from, question, askedPort, askedAddress) {
        const parts: string[] = [];
        let at = 12;
        for (; question[at] !== 0; at += question[at]! + 1) {
          parts.push(question.toString("latin1", at + 1, at + 1 + question[at]!));
        }
        const name = parts.join(".").toLowerCase();
        const answers = answersOf(zone, name, question.readUInt16BE(at + 1));
        const isKnown = name in zone.addresses || name in zone.services;
        const head = Buffer.alloc(12);
        question.copy(head, 0, 0, 2);
        head.writeUInt16BE(isKnown ? 0x8580 : 0x8583, 2);
        head.writeUInt16BE(1, 4);
        head.writeUInt16BE(answers.length, 6);
        const answer = Buffer.concat([head, question.subarray(12, at + 5), ...answers]);
        try {
          from.send(answer, askedPort, askedAddress);
        } catch {
          // An earlier client had closed its socket. The system reports that at the next send, which it drops.
          from.send(answer, askedPort, askedAddress);
        }
      },
    },
  });
  return { port: socket.port, stop: () => socket.close() };
}
