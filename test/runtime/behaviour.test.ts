/** Undocumented behaviour of Bun that no test of a feature would notice changing. See `src/runtime.md`. */
import { expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { connect as connectTls, createServer as createTlsServer, type TLSSocket } from "node:tls";
import { sentChain } from "../../src/client/x509/handshake";
import { parseChain } from "../../src/client/x509/verify";
import { earlyCollectionSettings, runtimeSettings } from "../../src/server/process/runtime-settings";
import { TestCa } from "../../src/transport/tls/test-support";
import { scratchDir } from "../tools/server";

/** Writes a program to a file, to run it in a process whose threads and heap no other test has touched. */
function program(text: string): string {
  const path = join(scratchDir("runtime"), "program.js");
  writeFileSync(path, text);
  return path;
}

test("an unverified chain is reported as it was sent", async () => {
  const directory = scratchDir("runtime");
  const issuer = new TestCa(directory);
  const { certFile, keyFile } = issuer.issue("server");
  const sent = [
    readFileSync(certFile, "utf8"),
    new TestCa(directory, "other").certificate,
    issuer.certificate,
  ];
  const options = { cert: sent.join(""), key: readFileSync(keyFile), rejectUnauthorized: false };
  const server = createTlsServer({ ...options, requestCert: true }, (socket) => socket.resume());
  const accepted = once(server, "secureConnection").then(([socket]) => socket as TLSSocket);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const stream = connectTls({ host: "127.0.0.1", port, ...options });
  await Promise.all([once(stream, "secureConnect"), accepted]);
  const { promise, resolve } = Promise.withResolvers<ReturnType<typeof sentChain>>();
  const native = await Bun.connect({
    hostname: "127.0.0.1",
    port,
    tls: { rejectUnauthorized: false },
    socket: { data() {}, handshake: (socket) => resolve(sentChain(socket, false)) },
  });
  const chains = [sentChain(stream, false), sentChain(await accepted, false), await promise];
  stream.end();
  native.end();
  server.close();
  const wanted = parseChain(sent.map((pem) => new X509Certificate(pem).raw));
  expect(wanted).toHaveLength(3);
  expect(chains).toEqual([wanted, wanted, wanted]);
});

test("small byte arrays stay inside the heap until subarray is called", async () => {
  const path = program(`
    import { heapStats } from "bun:jsc";
    const outsideBytes = () => (Bun.gc(true), heapStats().extraMemorySize);
    const before = outsideBytes();
    globalThis.arrays = Array.from({ length: 5_000 }, () => new Uint8Array(1_000).slice(1));
    const copied = outsideBytes() - before;
    globalThis.views = arrays.map((array) => array.subarray(1));
    console.log(JSON.stringify({ copied, viewed: outsideBytes() - before }));
  `);
  const { copied, viewed } = await Bun.$`${process.execPath} ${path}`.json();
  expect(copied).toBeLessThan(1e6);
  expect(viewed).toBeGreaterThan(4e6);
});

test("invalid UTF-8 in an argument becomes U+FFFD", async () => {
  const script = String.raw`exec "$0" "$1" "$(printf 'a\377b')"`;
  const child = Bun.spawn([
    "sh",
    "-c",
    script,
    process.execPath,
    program("console.log(escape(process.argv[2]));"),
  ]);
  expect(await child.stdout.text()).toBe("a%uFFFDb\n");
});

test("a zero byte verifies against the bcrypt hash of the empty password", async () => {
  // Made by the system's crypt(3), independently of Bun.
  const hash = "$2a$04$keelsonkeelsonkeelsonOg2pXyfdpWjUB4MyWCHboEMU36PU1Iui";
  expect(await Bun.password.verify(Uint8Array.of(0), hash)).toBe(true);
  expect(await Bun.password.verify(Uint8Array.of(0, 1), hash)).toBe(false);
});

test("the process exits while a Worker is blocked in a read", async () => {
  const cwd = scratchDir("blocked-worker");
  expect(Bun.spawnSync(["mkfifo", "pipe"], { cwd }).exitCode).toBe(0);
  writeFileSync(join(cwd, "worker.js"), 'require("node:fs").readFileSync("pipe");');
  // Opening the pipe returns once the Worker has opened it too. The Worker then waits for data that never comes.
  const main = `await require("node:events").once(new Worker("./worker.js"), "open");
    require("node:fs").openSync("pipe", "w");
    setTimeout(() => process.exit(3), 50);`;
  const child = Bun.spawn([process.execPath, "--eval", main], {
    cwd,
    timeout: 30_000,
    killSignal: "SIGKILL",
  });
  expect(await child.exited).toBe(3);
});

test("the thread pool can have more threads than there are cores", async () => {
  const size = navigator.hardwareConcurrency + 2;
  // Each call occupies a thread, because a FIFO without a writer cannot be opened.
  const blocking = program(`
    const { open, stat } = require("node:fs/promises");
    const fifo = import.meta.dir + "/fifo";
    Bun.spawnSync(["mkfifo", fifo]);
    for (let i = 1; i < ${size}; i++) void open(fifo, "r"), await stat(fifo);
    process.kill(process.pid, "SIGKILL");`);
  const env = { ...process.env, UV_THREADPOOL_SIZE: String(size) };
  const child = Bun.spawn([process.execPath, blocking], { env, timeout: 60_000 });
  await child.exited;
  expect(child.signalCode).toBe("SIGKILL");
});

test("the variables for garbage collection and memory release are read at startup", async () => {
  // Several timers, so that one pause of the process cannot use up the whole time.
  const waiting = program("for (let round = 0; round < 6; round++) await Bun.sleep(100);");
  const outputWith = async (more: Record<string, string>): Promise<string> => {
    const env = { ...runtimeSettings, ...earlyCollectionSettings, BUN_JSC_logGC: "1", ...more };
    return Bun.spawn([process.execPath, waiting], { env, stdout: "ignore", stderr: "pipe" }).stderr.text();
  };
  const [tuned, frequent] = await Promise.all([
    outputWith({ BUN_JSC_dumpOptions: "1", MIMALLOC_VERBOSE: "1" }),
    outputWith({ BUN_GC_TIMER_INTERVAL: "10" }),
  ]);
  expect(tuned).toContain("percentCPUPerMBForEdenTimer=0.001");
  for (const name of Object.keys({ ...runtimeSettings, ...earlyCollectionSettings }))
    if (name.startsWith("BUN_JSC_")) expect(tuned).toContain(`${name.slice("BUN_JSC_".length)}=`);
  expect(tuned).toContain("'purge_delay': 1000");
  expect(tuned).toContain("'purge_holes_min_interval': 1000");
  expect(frequent.split("START").length).toBeGreaterThan(tuned.split("START").length);
});
