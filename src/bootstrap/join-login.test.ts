import { afterEach, expect, jest, mock, spyOn, test } from "bun:test";
import { createServer, type Http2Server, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { frame } from "../../test/tools/grpc-client";
import { GrpcCode, refusals } from "../base/errors";
import { names } from "../client/names";
import { encodeMessage } from "../proto/layout-codec";
import { callsAs } from "./join-login";

let server: Http2Server;
afterEach(() => {
  server.close();
  mock.restore();
});

async function serve(
  handle: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void,
): Promise<number> {
  server = createServer().on("stream", (stream: ServerHttp2Stream, headers) =>
    handle(stream.on("error", () => {}).resume(), headers),
  );
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return (server.address() as AddressInfo).port;
}

function respond(stream: ServerHttp2Stream, name: string, fields: object): void {
  stream.respond({ ":status": 200 }, { waitForTrailers: true });
  stream.once("wantTrailers", () => stream.sendTrailers({ "grpc-status": 0 }));
  stream.end(frame(encodeMessage(`etcdserverpb.${name}Response`, fields)));
}

const timeoutMs = 60_000;
const list = (port: number) =>
  callsAs(undefined, {})(`http://127.0.0.1:${port}`, "memberList", {}, timeoutMs);

test("every call authenticates, and uses the first resolved address that responds", async () => {
  const seen: unknown[] = [];
  const port = await serve((stream, headers) => {
    if (headers[":path"]!.endsWith("Authenticate"))
      return respond(stream, "Authenticate", { token: `t${seen.length}` });
    seen.push([headers[":authority"], headers["token"]]);
    respond(stream, "MemberList", { members: [{ ID: 5n }] });
  });
  spyOn(names, "addresses").mockResolvedValue([
    { address: "127.0.0.2", family: 4 },
    { address: "127.0.0.1", family: 4 },
  ]);
  const call = callsAs({ user: "root", password: "p", passwordFile: undefined }, {});
  for (let calls = 0; calls < 2; calls++) {
    const { members } = await call(`http://store.invalid:${port}`, "memberList", {}, 60_000);
    expect(members).toMatchObject([{ ID: 5n, name: "", clientURLs: [], isLearner: false }]);
  }
  expect(seen).toEqual([0, 1].map((at) => [`store.invalid:${port}`, `t${at}`]));
});

test("the server's status is passed on", async () => {
  const { code, text } = refusals.permissionDenied;
  const port = await serve((stream) =>
    stream.respond({ ":status": 200, "grpc-status": code, "grpc-message": text }, { endStream: true }),
  );
  await expect(list(port)).rejects.toMatchObject({ code, message: text });
});

test("a timeout and a response that is not gRPC are unavailable, and may have taken effect", async () => {
  let isSilent = false;
  const arrived = Promise.withResolvers<void>();
  const port = await serve((stream) => {
    if (isSilent) return arrived.resolve();
    stream.respond({ ":status": 200 });
    stream.end("<html></html>");
  });
  const unavailable = { code: GrpcCode.unavailable, definite: false };
  await expect(list(port)).rejects.toMatchObject(unavailable);
  isSilent = true;
  // The timeout must fire after the request is sent, so that its outcome is unknown.
  jest.useFakeTimers();
  const outcome = list(port).catch((error: unknown) => error);
  await arrived.promise;
  jest.advanceTimersByTime(timeoutMs);
  jest.useRealTimers();
  expect(await outcome).toMatchObject(unavailable);
});
