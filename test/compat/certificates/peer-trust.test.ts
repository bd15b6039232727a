/** Clusters with the certificates of `keelson certs`: separate trust for peers, and what doctor and the console say. */
import { afterEach, expect, test } from "bun:test";
import { spawn } from "node:child_process";
import { copyFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { makeCertificate } from "../../../src/base/crypto/certificate";
import { fetchMember } from "../../../src/client/direct-fetch";
import { killAtExit } from "../../tools/children";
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

  async start(member: number, size: number, peerCa: string, ...more: string[]): Promise<Server> {
    await servers[member]?.stop();
    const place = {
      port: this.ports[4 + member]!,
      dataDir: this.file(`data${member}`),
      readyTimeoutMs: 60_000,
    };
    return (servers[member] = await startKeelson({
      ...place,
      flags: [...this.flags(member, size, peerCa), ...more],
    }));
  }

  /** Options of `keelson` commands for the first member, as this client. */
  as(client: string): string[] {
    const files = [
      `--cacert=${this.file("ca.crt")}`,
      `--cert=${this.file(`${client}.crt`)}`,
      `--key=${this.file(`${client}.key`)}`,
    ];
    return [`--endpoints=${this.#url(2)}`, ...files];
  }

  async doctor(client: string): Promise<string> {
    const { stdout } = Bun.spawn([...keelsonCommand(), "doctor", ...this.as(client)]);
    return (await stdout.text()).replaceAll(/\s+/g, " ");
  }

  async page(client: string, path: string): Promise<string> {
    const tls = {
      certFile: this.file(`${client}.crt`),
      keyFile: this.file(`${client}.key`),
      caFile: this.file("ca.crt"),
    };
    return (await fetchMember(this.#url(2), path, {}, tls)).text();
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
  expect(await site.doctor("web")).toMatch(
    /m\d, m\d: The client port and the peer port both trust.*--add-peer-ca/,
  );
  expect(await site.page("web", "/ui/")).toMatch(/Clients and members share a CA.*--add-peer-ca/s);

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
  expect(await site.page("web", "/ui/")).not.toContain("share a CA");
});

test("doctor names only real differences, and the console's join command works without a password", async () => {
  const site = new Site(await freePorts(6));
  site.certs("m0=127.0.0.1", "m1=127.0.0.1", "n3=127.0.0.1", "--client=root");
  await Promise.all([site.start(0, 2, "peer-ca.crt", "--client-cert-auth"), site.start(1, 2, "peer-ca.crt")]);
  expect((await site.doctor("root")).match(/Settings differ.*?\./g)).toEqual([
    expect.stringMatching(/--client-cert-auth is (?:true on m0; false on m1|false on m1; true on m0)\./),
  ]);
  await site.start(1, 2, "peer-ca.crt", "--client-cert-auth");
  const ctl = (words: string) =>
    runToEnd([...keelsonCommand(), "ctl", ...site.as("root"), ...words.split(" ")]);
  for (const words of [
    "user add root --no-password",
    "role add root",
    "user grant-role root root",
    "auth enable",
  ])
    ctl(words);

  const [client, peer] = await freePorts(2);
  const text = (await site.page("root", "/ui/members")).replaceAll(/<[^>]+>/g, "");
  const command = /keelson --name n3 (?:.*\\\n)*.*?root\.key/
    .exec(text)![0]
    .replace(/--join \S+/, `--join https://127.0.0.1:${site.ports[2]}`)
    .replaceAll("ADDRESS:2379", `127.0.0.1:${client}`)
    .replaceAll("ADDRESS:2380", `127.0.0.1:${peer}`);
  const [program, ...words] = [...keelsonCommand(), ...command.split(/[\s\\]+/).slice(1)];
  const joiner = spawn(program!, words, { cwd: site.file("."), stdio: "ignore" });
  killAtExit(joiner);
  try {
    await until("it is a voter", () => /n3.*false$/m.test(ctl("member list")), 90_000);
    expect(await site.doctor("root")).not.toContain("Settings differ");
  } finally {
    joiner.kill("SIGKILL");
  }
});
