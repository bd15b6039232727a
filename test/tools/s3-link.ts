/** A TCP proxy on loopback in front of an S3 server without TLS. It counts the bytes, and cuts connections. */
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Bodies count in stretches of this size. Otherwise one long download would get a single chance of being cut. */
const stretchBytes = 8 * 1024 ** 2;

export interface Stretch {
  readonly direction: "upload" | "download";
  /** Such as "GET /backups/file". */
  readonly request: string;
  readonly bytes: number;
}

/**
 * Each request with a body, and each response to another request, is judged by itself, so keep-alive avoids no cut.
 * `cutAt` returns after how many bytes of the stretch the connection is cut, or undefined.
 */
export async function startS3Link(endpoint: string, cutAt: (stretch: Stretch) => number | undefined) {
  const newCounts = () => ({ stretches: 0, cuts: 0, bytes: 0 });
  const counts = { upload: newCounts(), download: newCounts() };
  const sockets = new Set<Socket>();
  const server = createServer((client) => {
    const upstream = connect(Number(new URL(endpoint).port), "127.0.0.1");
    let request = "";
    const forward = (from: Socket, to: Socket, direction: Stretch["direction"]): void => {
      const count = counts[direction];
      let [messageLeft, stretchLeft, untilCut] = [0, 0, Infinity];
      sockets.add(from);
      from.on("error", () => {});
      from.on("close", () => (sockets.delete(from), to.end()));
      to.on("drain", () => from.resume());
      from.on("data", (data: Buffer) => {
        while (data.length > 0) {
          if (messageLeft === 0) {
            const head = data.toString("latin1", 0, data.indexOf("\r\n\r\n") + 4);
            if (direction === "upload") request = head.split(" ", 2).join(" ");
            messageLeft = Math.max(
              data.length,
              head.length + Number(/^content-length: (\d+)/im.exec(head)?.[1] ?? 0),
            );
          }
          if (stretchLeft === 0) {
            // A part of 8 MiB and its headers are one stretch.
            stretchLeft = messageLeft < 1.5 * stretchBytes ? messageLeft : stretchBytes;
            const isJudged = request.startsWith("PUT") === (direction === "upload");
            count.stretches += Number(isJudged);
            untilCut = (isJudged ? cutAt({ direction, request, bytes: stretchLeft }) : undefined) ?? Infinity;
          }
          const bytes = Math.min(data.length, stretchLeft, untilCut);
          if (!to.write(data.subarray(0, bytes))) from.pause();
          count.bytes += bytes;
          [data, messageLeft, stretchLeft] = [data.subarray(bytes), messageLeft - bytes, stretchLeft - bytes];
          if ((untilCut -= bytes) > 0) continue;
          count.cuts++;
          return void from.destroy();
        }
      });
    };
    forward(client, upstream, "upload");
    forward(upstream, client, "download");
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** Returns the counts since the last call. */
    takeCounts() {
      const taken = structuredClone(counts);
      for (const count of Object.values(counts)) Object.assign(count, newCounts());
      return taken;
    },
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
