import { afterAll, afterEach, expect, test } from "bun:test";
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type ListenOptions, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { bind } from "./bind";

const directory = mkdtempSync(join(tmpdir(), "keelson-bind-"));
const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

async function bound(url: string): Promise<{ url: string; port: number; server: Server }> {
  const server = createServer((socket) => socket.end("here"));
  servers.push(server);
  const real = await bind(server, url);
  return { url: real, port: Number(/\d+$/.exec(real)?.[0]), server };
}

/** Connects and resolves with the first data from the server, or with the error code. */
function ask(options: { host?: string; port?: number; path?: string }): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect({ port: 0, ...options });
    socket.on("data", (data) => resolve(String(data)));
    socket.on("error", (error) => resolve(String((error as NodeJS.ErrnoException).code)));
  });
}

test("0.0.0.0 and [::] bind all IPv4 and IPv6 addresses", async () => {
  for (const all of ["0.0.0.0", "[::]", "[0:0::0]"]) {
    const { url, port } = await bound(`http://${all}:0`);
    expect(url).toBe(`http://${all}:${port}`);
    expect(await ask({ host: "127.0.0.1", port })).toBe("here");
    expect(await ask({ host: "::1", port })).toBe("here");
  }
});

test("without IPv6, 0.0.0.0 and [::] bind all IPv4 addresses", async () => {
  for (const all of ["0.0.0.0", "[::]"]) {
    const server = createServer((socket) => socket.end("here"));
    servers.push(server);
    const listen = server.listen.bind(server) as (options: ListenOptions, listening: () => void) => Server;
    const asked: (string | undefined)[] = [];
    server.listen = ((options: ListenOptions, listening: () => void) => {
      asked.push(options.host);
      if (options.host !== "::") return listen(options, listening);
      const error = Object.assign(new Error("address family not supported"), { code: "EAFNOSUPPORT" });
      queueMicrotask(() => server.emit("error", error));
      return server;
    }) as Server["listen"];
    const port = Number(/\d+$/.exec(await bind(server, `http://${all}:0`))![0]);
    expect(asked).toEqual(["::", "0.0.0.0"]);
    expect(await ask({ host: "127.0.0.1", port })).toBe("here");
  }
});

test("a specific address binds only itself, and localhost binds the IPv4 loopback", async () => {
  for (const [host, address] of [
    ["localhost", "127.0.0.1"],
    ["[::1]", "::1"],
  ] as const) {
    const { port, server } = await bound(`http://${host}:0`);
    // Do not expect a refusal on the other loopback address: another process may listen on the same port there.
    expect(server.address()).toMatchObject({ address, port });
    expect(await ask({ host: address, port })).toBe("here");
  }
});

test("the error names an address that is in use or not local", async () => {
  const { url } = await bound("http://127.0.0.1:0");
  await expect(bound(url)).rejects.toThrow(`cannot listen on ${url}: `);
  await expect(bound("http://203.0.113.1:0")).rejects.toThrow("cannot listen on http://203.0.113.1:0: ");
  await expect(bound("ftp://127.0.0.1:0")).rejects.toThrow("cannot listen on ftp://127.0.0.1:0: ");
});

test("a socket file exists while it is served, and a stale one is replaced", async () => {
  const path = join(directory, "left.sock");
  const left = spawn(
    process.execPath,
    ["-e", `require("node:net").createServer().listen(${JSON.stringify(path)}, () => console.log("up"))`],
    { stdio: ["ignore", "pipe", "inherit"] },
  );
  await new Promise((resolve) => left.stdout.once("data", resolve));
  await expect(bound(`unix://${path}`)).rejects.toThrow(`cannot listen on unix://${path}: `);
  left.kill("SIGKILL");
  await new Promise((resolve) => left.once("exit", resolve));
  expect(existsSync(path)).toBe(true);
  expect((await bound(`unix://${path}`)).url).toBe(`unix://${path}`);
  expect(await ask({ path })).toBe("here");
  await new Promise((resolve) => servers.pop()!.close(resolve));
  expect(existsSync(path)).toBe(false);
});

test("a file that is not a socket is not replaced", async () => {
  const path = join(directory, "notes.txt");
  writeFileSync(path, "mine");
  await expect(bound(`unix://${path}`)).rejects.toThrow("the path exists and is not a socket");
  expect(readFileSync(path, "utf8")).toBe("mine");
});
