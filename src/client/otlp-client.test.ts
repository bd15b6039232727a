import { expect, test } from "bun:test";
import { TraceReceiver } from "../../test/tools/trace-receiver";
import { OtlpClient, retryDelayMsOf } from "./otlp-client";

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

test("the delay of a collector's RetryInfo is read from the trailers", async () => {
  using receiver = await TraceReceiver.start();
  receiver.behavior = "throttling";
  const client = new OtlpClient(`http://127.0.0.1:${receiver.port}`, 60_000);
  expect(await client.export(new Uint8Array(0)).catch(retryDelayMsOf)).toBe(2_000);
});
