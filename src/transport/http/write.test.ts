/** Tests of large answers to clients that do not read them. */
import { expect, test } from "bun:test";
import type { Socket } from "node:net";
import { runHttpServer } from "./test-support";
import { writePieces } from "./write";
import { ignorePauses } from "../../../test/tools/pauses";

test("a client that does not read a large response is disconnected, but a slow one is not", async () => {
  using _pauses = ignorePauses();
  const piece = "x".repeat(100_000);
  const ends: boolean[] = [];
  const httpServer = await runHttpServer(
    {},
    {
      rest: {
        owns: () => true,
        async handle(_request, response) {
          await writePieces(
            response,
            Array.from({ length: 300 }, () => piece),
            200,
          );
          ends.push(response.destroyed);
          response.end();
        },
      },
    },
  );
  try {
    const open = async (): Promise<Socket> => {
      const socket = await httpServer.connect();
      socket.pause();
      socket.write("GET /a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
      return socket;
    };
    const slow = await open();
    let bytes = 0;
    slow.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      slow.pause();
      setTimeout(() => slow.resume(), 1);
    });
    slow.resume();
    while (ends.length < 1) await Bun.sleep(20);
    expect(ends).toEqual([false]);
    const idle = await open();
    while (ends.length < 2) await Bun.sleep(20);
    expect(ends).toEqual([false, true]);
    expect(bytes).toBeGreaterThan(20_000_000);
    slow.destroy();
    idle.destroy();
  } finally {
    await httpServer.close();
  }
});
