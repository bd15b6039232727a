/** A client's certificate does not open the peer port, and a cluster where it does is warned and can be repaired. */
import { afterEach, expect, test } from "bun:test";
import { copyFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { makeCertificate } from "../../../src/certificate";
import { fetchMember } from "../../../src/client/direct-fetch";
import { runToEnd } from "../../tools/install";
import { freePorts, keelsonCommand, scratchDir, type Server, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";

const warning = "SECURITY: clients and members share a CA";
const servers: Server[] = [];
afterEach(() => Promise.all(servers.splice(0).map((server) => server.kill())));

class Site {
  readonly #folder = scratchDir("peer-trust");

  constructor(readonly ports: readonly number[]) {}

  file(path: string): string {
    return join(this.#folder, path);
  }

  certs(...words: string[]): void {
    runToEnd([...keelsonCommand(), "certs", "--dir", this.#folder, ...words]);
  }

  #url(at: number): string {
    return `https://127.0.0.1:${this.ports[at]}`;
  }

  flags(member: number, size: number, peerCa: string): string[] {
    const file = (name: string): string => this.file(`m${member}/${name}`);
    const cluster = Array.from({ length: size }, (_, at) => `m${at}=${this.#url(at)}`);
    return [
      [`--name=m${member}`, `--initial-cluster=${cluster.join()}`, `--listen-peer-urls=${this.#url(member)}`],
      [`--listen-client-urls=http://127.0.0.1:${this.ports[4 + member]},${this.#url(2 + member)}`],
      [
        `--cert-file=${file("server.crt")}`,
        `--key-file=${file("server.key")}`,
        `--trusted-ca-file=${file("ca.crt")}`,
      ],
      [
        `--peer-cert-file=${file("peer.crt")}`,
        `--peer-key-file=${file("peer.key")}`,
        `--peer-trusted-ca-file=${file(peerCa)}`,
      ],
    ].flat();
  }

  async start(member: number, size: number, peerCa: string): Promise<Server> {
    await servers[member]?.stop();
    const place = {
      port: this.ports[4 + member]!,
      dataDir: this.file(`data${member}`),
      readyTimeoutMs: 60_000,
    };
    return (servers[member] = await startKeelson({ ...place, flags: this.flags(member, size, peerCa) }));
  }

  /** Whether the first member answers the holder of this certificate. */
  async answers(port: "peer" | "client", owner: string, path = port === "peer" ? "/members" : "/version") {
    const tls = {
      certFile: this.file(`${owner}.crt`),
      keyFile: this.file(`${owner}.key`),
      insecureSkipVerify: true,
    };
    return fetchMember(this.#url(port === "peer" ? 0 : 2), path, {}, tls).then(
      ({ ok }) => ok,
      () => false,
    );
  }
}

test.each(["peer-ca.crt", "ca.crt"])(
  "with %s on the peer port, a new client certificate opens only the client port",
  async (peerCa) => {
    const site = new Site(await freePorts(6));
    // Not even with the name of a member.
    site.certs("m0=127.0.0.1", "--client=web", "--client=m0");
    const server = await site.start(0, 1, peerCa);
    expect(await site.answers("peer", "m0/peer")).toBe(true);
    for (const client of ["web", "m0"]) {
      expect([await site.answers("client", client), await site.answers("peer", client)]).toEqual([
        true,
        false,
      ]);
      expect(await site.answers("client", client, "/members")).toBe(false);
    }
    expect(server.log().includes(warning)).toBe(peerCa === "ca.crt");
  },
  60_000,
);

test("a cluster with one CA is warned, and moves to a separate peer CA by the manual's steps", async () => {
  const site = new Site(await freePorts(6));
  // The folder of an earlier release: one CA that allows no intermediates, and an unmarked client certificate.
  const period = { from: new Date(Date.now() - 60_000), until: new Date(Date.now() + 90 * 86_400_000) };
  const ca = makeCertificate({ commonName: "keelson-ca", uses: ["authority"], ...period });
  const web = makeCertificate({ commonName: "web", uses: ["client"], ...period }, ca);
  for (const [name, { certificate, key }] of Object.entries({ ca, web })) {
    writeFileSync(site.file(`${name}.crt`), certificate);
    writeFileSync(site.file(`${name}.key`), key, { mode: 0o600 });
  }
  site.certs("m0=127.0.0.1", "m1=127.0.0.1");
  await Promise.all([0, 1].map((member) => site.start(member, 2, "ca.crt")));
  expect(await site.answers("peer", "web")).toBe(true);
  expect(servers[0]!.log()).toMatch(new RegExp(`--add-peer-ca.*${warning}`));
  const check = (...more: string[]) =>
    runToEnd([...keelsonCommand(), "--check", "-w", "json", ...site.flags(0, 2, "ca.crt"), ...more]);
  expect(check()).toContain('both trust the CA \\"keelson-ca\\"');
  expect(check("--peer-cert-allowed-cn=m0,m1")).not.toContain("both trust");

  // With two voters, a member is healthy after its restart only if the other one accepts it.
  site.certs("--add-peer-ca");
  for (const member of [0, 1]) await site.start(member, 2, "peer-ca.crt");
  site.certs("--renew");
  writeFileSync(site.file("web.crt"), web.certificate);
  for (const member of [0, 1]) {
    copyFileSync(site.file("peer-ca.crt"), site.file(`m${member}/peer-ca.crt`));
    rmSync(servers[member]!.logFile);
    await site.start(member, 2, "peer-ca.crt");
  }
  expect([await site.answers("client", "web"), await site.answers("peer", "web")]).toEqual([true, false]);
  await until("the rejection is logged", () => servers[0]!.log().includes("unknown authority"));
  expect(servers[0]!.log()).not.toContain(warning);
}, 180_000);
