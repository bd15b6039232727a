/** No response without a login may contain text from a dependency or from its configuration. */
import type { SeededRng } from "../../../../src/base/rng";
import { KV, Maintenance } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { pick } from "../draw";
import { allKeys } from "../epoch";
import type { Journal } from "../journal";
import { type Members, secureUrl } from "../members";
import { markersIn } from "../outside/marker";
import type { Anonymous } from "./anonymous";
import type { Pod } from "./pod";

/** Resolves with everything that the response says. Rejects if there is none. */
type Probe = (member: ClusterMember) => Promise<string>;

const timeoutMs = 6_000;
const healthPaths =
  "/health /health?serializable=true /readyz /readyz?verbose /livez?verbose /metrics /version /";
const clientPaths =
  "/ui/ /ui/login /ui/backups /debug/vars /api/v1/status /api/v1/overview /api/v1/backups/status /api/v1/managed";

const send = (url: string, init: RequestInit = {}): Promise<Response> =>
  fetch(url, {
    headers: { accept: "text/html, */*" },
    ...init,
    redirect: "manual",
    signal: AbortSignal.timeout(timeoutMs),
    tls: { rejectUnauthorized: false },
  });

const textOf = async (response: Response): Promise<string> =>
  `${[...response.headers].join("\n")}\n${await response.text()}`;

async function overGrpc(
  member: ClusterMember,
  call: (client: GrpcClient) => Promise<object>,
): Promise<string> {
  const client = new GrpcClient(member.clientUrl);
  return Bun.inspect(await call(client).finally(() => client.close()), { depth: Infinity });
}

/** Starts a sign-in at the console, and returns with a code that the provider refuses. */
async function signIn({ clientUrl }: ClusterMember, issuer: string): Promise<string> {
  const url = `${clientUrl}/ui/login/${issuer}`;
  const first = await send(url);
  const text = await textOf(first);
  const state = /state=([\w-]+)/.exec(text)?.[1];
  if (state === undefined) return text;
  const headers = { cookie: first.headers.getSetCookie()[0]?.split(";")[0] ?? "" };
  return text + (await textOf(await send(`${url}/callback?code=1&state=${state}`, { headers })));
}

export class OutsideText {
  readonly #probes: readonly (readonly [string, Probe])[];
  readonly #reported = new Set<string>();

  constructor(
    private readonly journal: Journal,
    members: Members,
    private readonly anonymous: Pick<Anonymous, "whileEnabled">,
    pod: Pod,
    rng: SeededRng,
  ) {
    const pages = (port: string, originOf: (member: ClusterMember) => string, paths: string) =>
      paths
        .split(" ")
        .map((path): [string, Probe] => [
          `${path} on the ${port}`,
          (member) => send(originOf(member) + path).then(textOf),
        ]);
    const withToken = () => ({ timeoutMs, metadata: { token: pod.forgedToken() } });
    this.#probes = [
      ...pages("client port", ({ clientUrl }) => clientUrl, `${healthPaths} ${clientPaths}`),
      ...pages("metrics port", (member) => members.metricsUrl(member), healthPaths),
      // These two should end in the handshake, for lack of a certificate.
      ...pages("client port with TLS", secureUrl, "/readyz"),
      ...pages("peer port", ({ peerPort }) => `https://127.0.0.1:${peerPort}`, "/version"),
      [
        "the gateway",
        ({ clientUrl }) =>
          send(`${clientUrl}/v3/maintenance/status`, { method: "POST", body: "{}" }).then(textOf),
      ],
      [
        "Status",
        (member) => overGrpc(member, (client) => client.unary(Maintenance.method.status, {}, { timeoutMs })),
      ],
      [
        "Range with a forged token",
        (member) => overGrpc(member, (client) => client.unary(KV.method.range, allKeys, withToken())),
      ],
      [
        "REST with a forged token",
        ({ clientUrl }) =>
          send(`${clientUrl}/api/v1/keys`, {
            headers: { authorization: `Bearer ${pod.forgedToken()}` },
          }).then(textOf),
      ],
      ["a sign-in", (member) => signIn(member, pod.issuer.name)],
    ];
    journal.repeat(600, () => {
      const running = members.all.filter((member) => member.running);
      if (running.length > 0) void this.#ask(pick(rng, running), pick(rng, this.#probes));
    });
  }

  /** Sends every request to a member that has a reason to talk about a dependency. */
  async sweep(member: ClusterMember): Promise<void> {
    await Promise.all(this.#probes.map((probe) => this.#ask(member, probe)));
  }

  async #ask(member: ClusterMember, [name, probe]: readonly [string, Probe]): Promise<void> {
    if (!member.running) return;
    await this.anonymous.whileEnabled(async () => {
      const text = await probe(member).catch(() => undefined);
      if (text === undefined) return;
      const problems = markersIn(text).flatMap((found) => {
        // One problem for each text and request is enough.
        if (this.#reported.has(found + name)) return [];
        this.#reported.add(found + name);
        const at = text.indexOf(found);
        const context = text.slice(Math.max(0, at - 120), at + 60).replaceAll(/\s+/g, " ");
        return `${name} of ${member.name} has ${found}: ${context}`;
      });
      this.journal.check("no outside text without a login", problems);
    });
  }
}
