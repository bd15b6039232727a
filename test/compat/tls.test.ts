/** Members and clients with certificates: mutual TLS, its renewal under load, and the way there from plain text. */
import { afterEach, beforeAll, expect, test } from "bun:test";
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { callOnce } from "../../src/client/test-support";
import { TestCa } from "../../src/transport/tls/test-support";
import { Cluster, type ClusterMember } from "../tools/cluster";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";

let directory: string;
let cluster: Cluster;

beforeAll(() => {
  directory = scratchDir("tls");
});
afterEach(() => cluster.kill());

/** The certificates of one member or client, in a folder that is switched as a whole, as Kubernetes does it. */
class Volume {
  readonly #path: string;
  #versions = 0;

  constructor(
    readonly name: string,
    issuer: TestCa,
  ) {
    this.#path = join(directory, name);
    mkdirSync(this.#path);
    this.fill(issuer, [issuer]);
  }

  get files() {
    const file = (name: string): string => join(this.#path, "data", name);
    return { caFile: file("ca.crt"), certFile: file("tls.crt"), keyFile: file("tls.key") };
  }

  fill(issuer: TestCa, trusted: readonly TestCa[]): void {
    const version = join(this.#path, String(++this.#versions));
    mkdirSync(version);
    const { certFile, keyFile } = issuer.issue(`${this.name}-${this.#versions}`);
    renameSync(certFile, join(version, "tls.crt"));
    renameSync(keyFile, join(version, "tls.key"));
    writeFileSync(join(version, "ca.crt"), trusted.map(({ certificate }) => certificate).join("\n"));
    symlinkSync(version, join(this.#path, "next"));
    renameSync(join(this.#path, "next"), join(this.#path, "data"));
  }

  /** The flags of a member with these certificates for everything. */
  get flags(): string[] {
    const { caFile, certFile, keyFile } = this.files;
    return ["", "peer-"].flatMap((kind) => [
      `--${kind}cert-file=${certFile}`,
      `--${kind}key-file=${keyFile}`,
      `--${kind}trusted-ca-file=${caFile}`,
      `--${kind}client-cert-auth`,
    ]);
  }
}

const secure = (url: string): string => url.replace(/^http:/, "https:");
/** The tests ask for health over http, on the same port. */
const bothSchemes = ({ clientUrl }: ClusterMember): string =>
  `--listen-client-urls=${clientUrl},${secure(clientUrl)}`;

async function newMembers(size: number, options: Partial<Cluster["options"]> = {}): Promise<Cluster> {
  const made = new Cluster({ size, ...options });
  for (let position = 0; position < size; position++) await made.newMember();
  made.founders = [...made.members];
  return made;
}

const encoder = new TextEncoder();

/** Puts and reads over a new connection each, so that handshakes happen all the time. */
class SecureLoad {
  readonly errors: string[] = [];
  /** The number of successful rounds of requests for each member. */
  readonly #rounds = cluster.members.map(() => 0);
  #stop = false;
  readonly #work: Promise<unknown>;

  constructor(client: Volume) {
    this.#work = Promise.all(
      cluster.members.map(async ({ clientUrl }, at) => {
        const [url, key] = [secure(clientUrl), encoder.encode(`load/${at}`)];
        for (let count = 1; !this.#stop; count++) {
          const value = encoder.encode(String(count));
          try {
            await callOnce(url, "put", { key, value }, 10_000, client.files);
            const read = { key };
            const { kvs } = await callOnce(url, "range", read, 10_000, client.files);
            expect(Buffer.from(kvs[0]!.value).toString()).toBe(String(count));
            this.#rounds[at] = count;
          } catch (error) {
            this.errors.push(String(error));
          }
        }
      }),
    );
  }

  /**
   * Waits until a round has failed, or every member has served one that began after this call. No handshake with
   * earlier certificates is then in progress.
   */
  async goesOn(): Promise<void> {
    const before = [...this.#rounds];
    await until(
      "every member serves a new round",
      () => this.errors.length > 0 || this.#rounds.every((count, at) => count >= before[at]! + 2),
    );
  }

  async stop(): Promise<void> {
    this.#stop = true;
    await this.#work;
  }
}

test("three members with mutual TLS renew all certificates and the CA under load", async () => {
  const old = new TestCa(directory, "old");
  const fresh = new TestCa(directory, "fresh");
  const volumes = ["m1", "m2", "m3"].map((name) => new Volume(name, old));
  const client = new Volume("client", old);
  cluster = await newMembers(3, { advertisePeerUrl: (_, url) => secure(url) });
  const flagsOf = (member: ClusterMember): string[] => [
    ...volumes[member.position]!.flags,
    `--listen-peer-urls=${secure(member.listenPeerUrl)}`,
    bothSchemes(member),
  ];
  await Promise.all(cluster.members.map((member) => member.launch({ flags: flagsOf(member) })));
  await cluster.ready();

  const load = new SecureLoad(client);
  const everybody = [...volumes, client];
  // First all trust both authorities, then all get new certificates, then the old authority goes.
  for (const [issuer, trusted] of [
    [old, [old, fresh]],
    [fresh, [old, fresh]],
    [fresh, [fresh]],
  ] as const) {
    for (const volume of everybody) {
      volume.fill(issuer, trusted);
      await load.goesOn();
    }
  }
  await load.stop();
  expect(load.errors).toEqual([]);
  // A member that comes back has to reach the others with the new certificates alone.
  const [member] = cluster.members;
  await member!.stop();
  await member!.start({ begin: [], flags: flagsOf(member!) });
  expect((await cluster.leader()).running).toBe(true);

  const stranger = new Volume("stranger", old);
  const url = secure(cluster.members[1]!.clientUrl);
  const read = { key: encoder.encode("load/0") };
  const asked = callOnce(url, "range", read, 5_000, {
    ...stranger.files,
    caFile: client.files.caFile,
  });
  await expect(asked).rejects.toThrow();
  await until("the member logs why", () =>
    cluster.members[1]!.server!.log().includes("certificate signed by unknown authority"),
  );
});

test("a plaintext cluster migrates to TLS one member at a time", async () => {
  const authority = new TestCa(directory, "first");
  const volumes = ["a", "b", "c"].map((name) => new Volume(name, authority));
  cluster = await newMembers(3);
  await Promise.all(cluster.members.map((member) => member.launch()));
  await cluster.ready();
  const etcdctl = await cluster.etcdctl();
  await etcdctl.ok(["put", "kept", "yes"]);
  const restart = async (member: ClusterMember, listenPeer: string): Promise<void> => {
    await member.stop();
    const flags = [
      ...volumes[member.position]!.flags,
      `--listen-peer-urls=${listenPeer}`,
      bothSchemes(member),
    ];
    await member.start({ begin: [], flags });
  };
  // Each serves both, then is known by its new URL, then serves that one alone.
  for (const member of cluster.members) {
    await restart(member, `${member.listenPeerUrl},${secure(member.listenPeerUrl)}`);
  }
  for (const member of cluster.members) {
    const line = (await etcdctl.ok(["member", "list"]))
      .split("\n")
      .find((one) => one.includes(member.clientUrl));
    await etcdctl.ok([
      "member",
      "update",
      line!.split(",")[0]!,
      `--peer-urls=${secure(member.listenPeerUrl)}`,
    ]);
  }
  for (const member of cluster.members) await restart(member, secure(member.listenPeerUrl));
  const { certFile, keyFile, caFile } = volumes[0]!.files;
  const url = secure(cluster.members[2]!.clientUrl);
  const read = { key: encoder.encode("kept") };
  const { count } = await callOnce(url, "range", read, 10_000, { certFile, keyFile, caFile });
  expect(count).toBe(1n);
  await etcdctl.ok(["endpoint", "health"]);
});

test("a member joins automatically over TLS", async () => {
  const authority = new TestCa(directory, "joined");
  const volumes = ["founder", "joiner"].map((name) => new Volume(name, authority));
  cluster = await newMembers(2, { advertisePeerUrl: (_, url) => secure(url) });
  const [founder, joiner] = cluster.members;
  cluster.founders = [founder!];
  const flagsOf = (member: ClusterMember): string[] => [
    ...volumes[member.position]!.flags,
    `--listen-peer-urls=${secure(member.listenPeerUrl)}`,
    bothSchemes(member),
  ];
  await founder!.start({ flags: flagsOf(founder!) });
  const etcdctl = await cluster.etcdctl();
  await etcdctl.ok(["put", "kept", "yes"]);
  const begin = [
    "--name=joiner",
    `--join=${secure(founder!.clientUrl)}`,
    `--initial-advertise-peer-urls=${joiner!.peerUrl}`,
  ];
  await joiner!.start({ begin, flags: flagsOf(joiner!) });
  const own = await cluster.etcdctl([joiner!]);
  // It is a learner at first, which refuses linearizable reads.
  while ((await own.run(["get", "kept", "--print-value-only"])).stdout !== "yes\n") await Bun.sleep(100);
  expect(await own.ok(["member", "list"])).toContain(joiner!.peerUrl);
});

test("members and clients that skip verification work with self-signed certificates", async () => {
  cluster = await newMembers(2, { advertisePeerUrl: (_, url) => secure(url) });
  const flagsOf = (member: ClusterMember): string[] => [
    "--auto-tls",
    "--peer-auto-tls",
    `--listen-peer-urls=${secure(member.listenPeerUrl)}`,
    bothSchemes(member),
  ];
  await Promise.all(cluster.members.map((member) => member.launch({ flags: flagsOf(member) })));
  await cluster.ready();
  const [one] = cluster.members;
  const put = { key: encoder.encode("a") };
  const answer = await callOnce(secure(one!.clientUrl), "put", put, 10_000, {
    insecureSkipVerify: true,
  });
  expect(answer.header!.revision).toBe(2n);
  await expect(callOnce(secure(one!.clientUrl), "put", put, 10_000)).rejects.toThrow();
  rmSync(join(one!.dataDir, "fixtures"), { recursive: true });
  await one!.stop();
  await one!.start({ begin: [], flags: flagsOf(one!) });
});
