import { describe, expect, test } from "bun:test";
import { connect, createServer, type AddressInfo } from "node:net";
import { type Address, lookup, Names, type NameSources } from "./names";

const ip = (address: string): Address => ({ address, family: 4 });
const failure = (code: string) => Object.assign(new Error(code), { code });

/**
 * Fakes DNS and the system's resolver with functions of the test. A promise that never settles stands for a
 * server that does not answer.
 */
class FakeSources implements NameSources {
  dns: () => Promise<readonly Address[]> = () => Promise.resolve([ip("10.0.0.1")]);
  system: () => Promise<readonly Address[]> = () => Promise.reject(failure("DNS_ENOTFOUND"));
  nowMs = 0;
  asked = 0;
  systemAsked = 0;
  ask(): Promise<readonly Address[]> {
    this.asked++;
    return this.dns();
  }
  askSystem = (): Promise<readonly Address[]> => {
    this.systemAsked++;
    return this.system();
  };
  monotonicMs = (): number => this.nowMs;
}

const first = async (names: Names, host = "m1"): Promise<string> =>
  names.addresses(host).then(
    ([found]) => found!.address,
    (error: NodeJS.ErrnoException) => error.code!,
  );
const silence = () => new Promise<never>(() => {});

describe("name resolution", () => {
  test("shares one DNS query among concurrent lookups, and skips DNS for IP addresses", async () => {
    const sources = new FakeSources();
    const names = new Names(sources);
    expect(await Promise.all([first(names), first(names)])).toEqual(["10.0.0.1", "10.0.0.1"]);
    expect(await first(names, "127.0.0.1")).toBe("127.0.0.1");
    expect(await first(names, "::1")).toBe("::1");
    expect([sources.asked, sources.systemAsked]).toEqual([1, 0]);
  });

  test("keeps cached addresses while DNS times out or fails, and updates them on recovery", async () => {
    const sources = new FakeSources();
    const names = new Names(sources);
    await first(names);
    sources.dns = () => Promise.reject(failure("DNS_ETIMEOUT"));
    expect(await first(names)).toBe("10.0.0.1");
    const { promise, resolve } = Promise.withResolvers<readonly Address[]>();
    sources.dns = () => promise;
    expect(await first(names)).toBe("10.0.0.1");
    resolve([ip("10.0.0.2")]);
    await promise;
    expect(await first(names)).toBe("10.0.0.2");
    expect(sources.systemAsked).toBe(0);
  });

  test("falls back to the system resolver for names unknown to DNS, rarely and one at a time", async () => {
    const sources = new FakeSources();
    const names = new Names(sources);
    await first(names);
    sources.dns = () => Promise.reject(failure("DNS_ENOTFOUND"));
    expect(await first(names)).toBe("DNS_ENOTFOUND");
    sources.system = () => Promise.resolve([ip("10.0.0.3")]);
    expect(await first(names)).toBe("DNS_ENOTFOUND");
    expect(sources.systemAsked).toBe(1);
    sources.nowMs = 10_000;
    expect(await first(names)).toBe("10.0.0.3");
    expect(await first(names)).toBe("10.0.0.3");
    expect(sources.systemAsked).toBe(2);
    sources.system = silence;
    void first(names, "m2");
    expect(await first(names, "m3")).toBe("DNS_ENOTFOUND");
    expect(sources.systemAsked).toBe(3);
  });
});

test("finds localhost in /etc/hosts, and tries each of its addresses", async () => {
  const server = createServer((socket) => socket.end());
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  const socket = connect({ host: "localhost", port, lookup });
  await new Promise((resolve, reject) => socket.on("connect", resolve).on("error", reject));
  expect(socket.remoteAddress).toContain("127.0.0.1");
  socket.destroy();
  server.close();
});
