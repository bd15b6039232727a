import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createSecureServer, type Http2SecureServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import { type CertificatePair, makeCertificate } from "../base/crypto/certificate";
import { PutResponseSchema } from "../proto/gen/etcd/rpc_pb";
import { fetchMember } from "./direct-fetch";
import { callOnce } from "./test-support";
import { type ClientTls, readClientTls } from "./tls";

let directory: string;
let server: Http2SecureServer;
let port: number;
const file = (name: string): string => join(directory, name);

/** A server for HTTP/1.1 and gRPC that wants a client certificate of the same authority. */
beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "keelson-tls-"));
  const from = new Date(Date.now() - 60_000);
  const until = new Date(Date.now() + 86_400_000);
  const authority = makeCertificate({ commonName: "ca", uses: ["authority"], from, until });
  const save = (name: string, pair: CertificatePair): void => {
    writeFileSync(file(`${name}.crt`), pair.certificate);
    writeFileSync(file(`${name}.key`), pair.key);
  };
  save("ca", authority);
  save("client", makeCertificate({ commonName: "client", uses: ["client"], from, until }, authority));
  const hosts = ["store.example", "127.0.0.1"];
  const own = makeCertificate({ commonName: "server", hosts, uses: ["server"], from, until }, authority);
  server = createSecureServer({
    cert: own.certificate,
    key: own.key,
    ca: authority.certificate,
    requestCert: true,
    rejectUnauthorized: true,
    allowHTTP1: true,
  });
  server.on("stream", (stream: ServerHttp2Stream) => {
    stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    const body = toBinary(PutResponseSchema, create(PutResponseSchema, { header: { revision: 7n } }));
    stream.end(Buffer.concat([Buffer.of(0, 0, 0, 0, body.length), body]));
  });
  server.on("request", (request, response) => {
    if (request.httpVersion === "1.1") response.end("hello");
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  port = (server.address() as AddressInfo).port;
});
afterAll(() => {
  server.close();
  rmSync(directory, { recursive: true });
});

const tls = (more: ClientTls = {}): ClientTls => ({
  caFile: file("ca.crt"),
  certFile: file("client.crt"),
  keyFile: file("client.key"),
  ...more,
});
const put = (url: string, settings: ClientTls) => callOnce(url, "put", {}, 5_000, settings);

test("HTTP and gRPC clients present the client certificate and verify the server's", async () => {
  expect(await (await fetchMember(`https://127.0.0.1:${port}`, "/", {}, tls())).text()).toBe("hello");
  expect((await put(`https://127.0.0.1:${port}`, tls())).header?.revision).toBe(7n);
  const other = tls({ caFile: file("client.crt") });
  await expect(fetchMember(`https://127.0.0.1:${port}`, "/", {}, other)).rejects.toThrow();
  await expect(put(`https://127.0.0.1:${port}`, other)).rejects.toThrow();
});

test("a different server name is accepted if configured or if verification is disabled", async () => {
  const url = `https://localhost:${port}`;
  await expect(put(url, tls())).rejects.toThrow("is not valid for this host");
  expect((await put(url, tls({ serverName: "store.example" }))).header?.revision).toBe(7n);
  expect((await put(url, tls({ insecureSkipVerify: true }))).header?.revision).toBe(7n);
  const named = await fetchMember(url, "/", {}, tls({ serverName: "store.example" }));
  expect(await named.text()).toBe("hello");
});

test("files are read for each connection", () => {
  const settings = { caFile: file("changing.crt"), serverName: "store.example" };
  for (const name of ["ca.crt", "client.crt"]) {
    const ca = readFileSync(file(name), "utf8");
    writeFileSync(settings.caFile, ca);
    expect(readClientTls(settings)).toMatchObject({ ca });
  }
});

test("files are accepted in the encodings that editors produce", () => {
  const text = readFileSync(file("ca.crt"), "utf8");
  writeFileSync(file("marked.crt"), `\ufeff${text.replaceAll("\n", "\r\n")}`);
  writeFileSync(file("wide.crt"), Buffer.from(`\ufeff${text}`, "utf16le"));
  for (const name of ["marked.crt", "wide.crt"])
    expect(readClientTls({ caFile: file(name) })).toMatchObject({ ca: text });
});

test("errors for invalid settings name the file", () => {
  writeFileSync(file("binary"), Buffer.of(0x30, 0x82, 0x01, 0xff, 0x00));
  expect(() => readClientTls({ caFile: file("binary") })).toThrow("contains no PEM data");
  expect(() => readClientTls({ caFile: file("none") })).toThrow(`cannot read ${file("none")} (ENOENT)`);
  writeFileSync(file("empty"), "");
  expect(() => readClientTls({ caFile: file("empty") })).toThrow("contains no PEM data");
  expect(() => readClientTls({ certFile: file("empty") })).toThrow(
    "requires both a certificate file and a key file",
  );
});
