import { expect, test } from "bun:test";
import { OtlpClient } from "./otlp-client";

test("the error for a collector's HTTP port names the gRPC port, and does not advise https", async () => {
  using server = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: { data: (socket) => void socket.end("HTTP/1.1 400 Bad Request\r\n\r\n") },
  });
  const client = new OtlpClient(`http://127.0.0.1:${server.port}`, 60_000);
  await expect(client.export(new Uint8Array(0))).rejects.toThrow(
    "plaintext OTLP/gRPC receiver, usually 4317",
  );
});
