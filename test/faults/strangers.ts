/** What clients without a password or certificate can do to a port on this machine. */
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { Auth } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../tools/grpc-client";

const host = "127.0.0.1";

/** Sends 1,000 logins per second, each with another wrong password. The result stops that and counts the answers. */
export function guessPasswords(
  port: number,
  name: string,
  answers = new Map<string, number>(),
): () => Promise<Map<string, number>> {
  const clients = Array.from({ length: 8 }, () => new GrpcClient(`http://${host}:${port}`));
  const calls: Promise<unknown>[] = [];
  let sentUntilMs = performance.now();
  let open = 0;
  const timer = setInterval(() => {
    // On a machine that is too busy for this rate, what was missed is not sent later all at once.
    sentUntilMs = Math.max(sentUntilMs, performance.now() - 50);
    for (; sentUntilMs < performance.now() && open < 1_200; sentUntilMs++, open++) {
      const reply = clients[calls.length % clients.length]!.unary(
        Auth.method.authenticate,
        { name, password: `guess ${calls.length}` },
        { timeoutMs: 30_000 },
      );
      const text = reply.then((one) => (one.ok ? "logged in" : one.text), String).finally(() => open--);
      calls.push(text.then((one) => answers.set(one, (answers.get(one) ?? 0) + 1)));
    }
  }, 2);
  return async () => {
    clearInterval(timer);
    await Promise.all(calls);
    for (const client of clients) client.close();
    return answers;
  };
}

async function inGroups(count: number, open: (done: () => void) => Socket): Promise<Socket[]> {
  const sockets: Socket[] = [];
  const opener = async (): Promise<void> => {
    while (sockets.length < count)
      await new Promise<void>((resolve, reject) => sockets.push(open(resolve).on("error", reject)));
  };
  await Promise.all(Array.from({ length: 50 }, opener));
  return sockets;
}

/** The client's preface of HTTP/2, its empty settings, and the acknowledgement of the server's. */
const greeting = Buffer.concat([
  Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
  Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0),
  Buffer.of(0, 0, 0, 4, 1, 0, 0, 0, 0),
]);

/** Opens TLS connections that begin HTTP/2 and then send nothing. */
export function idleConnections(port: number, count: number): Promise<Socket[]> {
  return inGroups(count, (done) => {
    const socket = connectTls({ host, port, rejectUnauthorized: false, ALPNProtocols: ["h2"] }, () =>
      socket.write(greeting, () => done()),
    );
    return socket.resume();
  });
}

/** Opens connections that send a ClientHello, or half of one, and then nothing. */
export async function halfHandshakes(port: number, count: number): Promise<Socket[]> {
  const hello = await clientHello();
  let opened = 0;
  return inGroups(count, (done) => {
    const sent = opened++ % 2 === 0 ? hello : hello.subarray(0, hello.length >> 1);
    const socket = connect({ host, port }, () => socket.write(sent, () => done()));
    return socket.resume();
  });
}

function clientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    const listener = createServer((socket) =>
      socket.once("data", (hello: Buffer) => {
        resolve(hello);
        socket.destroy();
        listener.close();
      }),
    ).listen(0, host, () =>
      connectTls({ host, port: (listener.address() as AddressInfo).port }).on("error", () => {}),
    );
  });
}
