/**
 * A rolling upgrade from the last release with the feature level held, a rollback, and the final upgrade. The cluster
 * uses managed mode, `--secure`, encryption, compression, encrypted backups, a standby, and every feature in
 * `upgrade-features.ts`.
 */
import { expect, test } from "bun:test";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { newestLevel } from "../../src/base/feature-level";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { untilMembersAgree } from "../tools/agreement";
import { reasonsBesidesSlowness } from "../tools/conditions";
import { TestIssuer } from "../tools/issuer";
import { manualBlock } from "../tools/manual";
import { ensureReleased, lastRelease, releasedLevel } from "../tools/released";
import { freePorts, keelsonCommand, scratchDir, Server, startKeelson } from "../tools/server";
import { until, untilAnswered } from "../tools/until";
import { untilCaughtUp } from "./standby/support";
import { Features, type Send } from "./upgrade-features";

let folder: string;
const at = (name: string): string => join(folder, name);
const names = ["m1", "m2", "m3"];
const ports = await freePorts(2 * names.length);
const urls = names.map((_, position) => `https://127.0.0.1:${ports[position]}`);
const peerUrls = names.map((_, position) => `https://127.0.0.1:${ports[names.length + position]}`);
const servers: Server[] = [];
let standby: Server | undefined;
const value = (key: string): string => `the value of ${key}; `.repeat(60);

async function run(
  program: readonly string[],
  words: string,
  ...more: string[]
): Promise<{ code: number; output: string }> {
  const child = Bun.spawn([...program, ...words.split(" "), ...more], {
    cwd: folder,
    env: { ...process.env, ETCDCTL_ENDPOINTS: urls.join(), KEELSON_CERTS_DIR: at("certs") },
    stderr: "pipe",
  });
  const output = (await Promise.all([child.stdout.text(), child.stderr.text()])).join("");
  return { code: await child.exited, output };
}

async function succeed(program: readonly string[], words: string, ...more: string[]): Promise<string> {
  const { code, output } = await run(program, words, ...more);
  if (code !== 0) throw new Error(`${words}: exit code ${code}\n${output}`);
  return output;
}

function launch(program: readonly string[], position: number, env = {}): void {
  const name = names[position]!;
  const command = [
    ...program,
    `--name=${name}`,
    `--data-dir=${at(name)}`,
    `--peers=${peerUrls.join()}`,
    `--listen-peer-urls=${peerUrls[position]}`,
    `--listen-client-urls=${urls[position]}`,
    `--cluster-secret-file=${at("secret")}`,
    "--secure",
    `--certs-dir=${at("certs")}`,
    `--admin-token-file=${at("admin.token")}`,
    "--leader-priority=m3=10",
    // Most requests of this test are not retried, so a busy machine must not cause elections.
    "--election-timeout=3000",
    `--encryption-key-file=${at("master.key")}`,
    `--apply-file=${at("setup.yaml")}`,
    "--bcrypt-cost=4",
  ];
  servers[position] = new Server("keelson", command, ports[position]!, at(name), at(`${name}.log`), env);
}

/** Sends a request with the certificate of `user`. */
function request(user: string, position: number, path: string, init: RequestInit = {}): Promise<Response> {
  const [ca, cert, key] = ["ca.crt", `${user}.crt`, `${user}.key`].map((name) =>
    readFileSync(at(`certs/${name}`), "utf8"),
  ) as [string, string, string];
  return fetch(urls[position] + path, {
    ...init,
    tls: { ca, cert, key },
    signal: AbortSignal.timeout(20_000),
  });
}

const sendTo =
  (position: number): Send =>
  (line, { body, headers } = {}) => {
    const [path, method = "GET"] = line.split(" ").toReversed() as [string, string?];
    return request("root", position, path.startsWith("/v3/") ? path : `/api/v1${path}`, {
      method,
      headers: { ...(typeof body !== "string" && { "content-type": "application/json" }), ...headers },
      body: typeof body === "object" ? JSON.stringify(body) : (body ?? null),
    });
  };

/** Starts the standby, or restarts it with another executable. */
async function startStandby(options: { executable?: string; env?: Record<string, string> }): Promise<void> {
  await standby?.stop();
  const flags = [
    `--standby-of=${urls.join()}`,
    `--standby-cacert=${at("certs/ca.crt")}`,
    `--standby-cert=${at("certs/root.crt")}`,
    `--standby-key=${at("certs/root.key")}`,
    `--admin-token-file=${at("admin.token")}`,
  ];
  standby = await startKeelson({ ...options, flags, dataDir: at("standby"), readyWhen: "serving" });
}

const asAdmin = () => ({
  headers: { authorization: `Bearer ${readFileSync(at("admin.token"), "utf8").trim()}` },
});

async function expectOnStandby(keys: readonly string[]): Promise<void> {
  await untilCaughtUp(standby!);
  const url = `${standby!.url}/api/v1/keys?prefix=web/&keysOnly=true&limit=10000`;
  const response = await fetch(url, asAdmin());
  const copied = await response.text();
  expect(response.status, copied).toBe(200);
  expect(keys.filter((key) => !copied.includes(`"${key}"`))).toEqual([]);
}

function untilInSync(position: number): Promise<void> {
  const isInSync = async () => (await request("root", position, "/readyz/in_sync")).ok;
  return untilAnswered(`${names[position]} is in sync`, () => Bun.sleep(100).then(isInSync), 90_000);
}

async function prepare(release: readonly string[], provider: TestIssuer): Promise<void> {
  folder = scratchDir("upgrade");
  mkdirSync(at("backups"));
  await succeed(
    release,
    `certs ${names.map((name) => `${name}=127.0.0.1`).join(" ")} --client root --client web`,
  );
  for (const file of ["secret", "master.key", "admin.token"]) await succeed(release, `keygen ${file}`);
  const [recipient] = /age1\w+/.exec(await succeed(release, "keygen --age identity.txt"))!;
  const setup = {
    authentication: true,
    roles: [{ name: "web", permissions: [{ prefix: "web/", access: "readwrite" }] }],
    users: [
      { name: "root", noPassword: true },
      { name: "web", noPassword: true, roles: ["web"] },
    ],
    issuers: [
      { name: "corp", url: provider.url, audience: "keelson", rules: [{ subject: "alice", user: "web" }] },
    ],
    protectedPrefixes: ["web/"],
    quotas: [
      { prefix: "web/small/", bytes: 100 },
      { user: "web", requestsPerSecond: 1_000, leases: 10, weight: 2 },
    ],
    backup: { schedule: "@daily", to: [at("backups")], logInterval: "1s", recipients: [recipient] },
  };
  writeFileSync(at("setup.yaml"), JSON.stringify(setup));
}

/** Members compare their settings periodically, so a warning from a rolling restart can outlast it by a few seconds. */
function untilSettingsAgree(): Promise<void> {
  return until("all members have found their settings equal", async () => {
    const { conditions = [] } = await overview();
    const verified = conditions.filter(
      ({ name, state }) => name === "shared-settings" && state === "verified",
    );
    return verified.length === names.length;
  });
}

/** Accepts "slow", which a busy machine can cause. The reasons are checked too. */
async function expectHealthyOrSlow(program: readonly string[], warnings: string[] = []): Promise<void> {
  await untilSettingsAgree();
  // The removal of an old data key reports this until the next segment of the log is archived.
  await until(
    "no job waits for the log archive",
    async () => !JSON.stringify(await overview()).includes("not archived yet"),
  );
  const { code, output } = await run(program, "status -w json");
  const { verdict, endpointProblems } = JSON.parse(output) as OverviewJson & { endpointProblems: unknown[] };
  // Ignore rejected logins: the test causes them when it checks revoked credentials.
  const reasons = reasonsBesidesSlowness(verdict).filter(
    (one) => !one.includes("rejected: invalid password or token"),
  );
  expect({ kind: verdict.kind, code, reasons, endpointProblems }, verdict.sentence).toEqual({
    ...(verdict.kind === "slow" ? { kind: "slow", code: 1 } : { kind: "healthy", code: 0 }),
    reasons: warnings.map((text) => expect.stringContaining(text)),
    endpointProblems: [],
  });
}

/** The variable that the manual sets. */
function holding(level: number): Record<string, string> {
  return { [/^(\w+)=\d+$/m.exec(manualBlock("upgrade: variable"))![1]!]: String(level) };
}

const overview = async () => (await (await request("root", 0, "/api/v1/overview")).json()) as OverviewJson;

/**
 * Transfers leadership to m3. Its priority would also make m3 the leader, but only after 10 s, in the middle of a
 * stage.
 */
function makeThirdLead(): Promise<void> {
  const leads = async () => {
    const response = await request("root", 2, "/api/v1/status");
    const { memberId, leader } = (await response.json()) as Record<string, string>;
    if (!response.ok) return false;
    return leader === memberId || (await sendTo(2)(`POST /members/${memberId}/lead`, { body: {} })).ok;
  };
  return untilAnswered("m3 leads", leads, 90_000);
}

async function expectInBackups(
  program: readonly string[],
  file: string,
  keys: readonly string[],
): Promise<void> {
  await succeed(program, "backup verify --identity identity.txt");
  await succeed(program, `snapshot fetch backups ${file} --identity identity.txt`);
  const restored = await succeed(program, `sql ${file} -w json`, "SELECT key FROM keys");
  expect(keys.filter((key) => !restored.includes(`"${key}"`))).toEqual([]);
}

test.each([lastRelease])(
  "a cluster of %s with every feature upgrades under a writer, and its backups span the upgrade",
  async () => {
    const [release, own] = [[ensureReleased()], keelsonCommand()];
    const provider = new TestIssuer();
    await prepare(release, provider);
    const features = new Features(names.map((_, position) => sendTo(position)));
    const acknowledged: string[] = [];
    const writing = new AbortController();
    const write = async (): Promise<void> => {
      for (let count = 0; !writing.signal.aborted; count++) {
        const key = `web/${count}`;
        const put = request("web", count % names.length, `/api/v1/kv/${key}`, {
          method: "PUT",
          body: value(key),
        });
        if ((await put.catch(() => undefined))?.ok === true) acknowledged.push(key);
        await Bun.sleep(50);
      }
    };
    const moreWrites = (count = acknowledged.length + 5) =>
      until("writes succeed", () => acknowledged.length >= count);
    const useFeatures = async (name: string, program: readonly string[]): Promise<void> => {
      await makeThirdLead();
      await features.use({
        name,
        command: (words) => succeed(program, words),
        providerToken: provider.token(),
      });
      expect((await request("web", 0, "/api/v1/users", asAdmin())).status).toBe(200);
      await expectOnStandby([...acknowledged]);
    };
    try {
      for (const position of names.keys()) launch(release, position);
      for (const position of names.keys()) await untilInSync(position);
      // The members keep the previous state until this build confirms the restore.
      await succeed(release, "snapshot save empty.db");
      await succeed(release, "restore --file empty.db --yes");
      await succeed(release, "backup now");
      await startStandby({ executable: ensureReleased() });
      const writer = write();
      await moreWrites();
      const rollback = JSON.stringify({ key: acknowledged[0], value: "temporary", seconds: 3_600 });
      const headers = { "content-type": "application/json" };
      const pending = await request("web", 0, "/api/v1/rollbacks", {
        method: "POST",
        headers,
        body: rollback,
      });
      expect(pending.status).toBe(201);

      await useFeatures("released", release);

      const replace = async (
        position: number,
        program: readonly string[],
        env = {},
        isWiped = false,
      ): Promise<void> => {
        const name = names[position]!;
        const isSafe = async () => (await run(own, `status --safe-to-stop ${name}`)).code === 0;
        await until(`it is safe to stop ${name}`, isSafe);
        await servers[position]!.stop();
        if (isWiped) rmSync(at(name), { recursive: true });
        launch(program, position, env);
        await untilInSync(position);
        await moreWrites();
      };
      const untilAgreed = () =>
        untilMembersAgree(
          () => request("root", 0, "/api/v1/overview"),
          () => servers.map((server) => server.log()),
        );
      const held = holding(releasedLevel);
      // The leader is upgraded last, and rolled back last.
      await replace(0, own, held);
      await useFeatures("upgrading", own);
      for (const position of [1, 2]) await replace(position, own, held);
      await startStandby({ env: held });
      await useFeatures("held", own);
      await features.maintain();
      // The last release must be able to read what `keelson apply` stores on this build.
      writeFileSync(at("more.yaml"), JSON.stringify({ quotas: [{ prefix: "web/held/", bytes: 100 }] }));
      await succeed(own, "apply -f more.yaml");
      await succeed(own, "backup now");
      await succeed(own, "snapshot save held.db");
      await moreWrites();
      const written = [...acknowledged];
      await untilAgreed();
      const holdWarnings = [
        `m1, m2 and m3: Holding the feature level at ${releasedLevel}. Waiting:`,
        "restart each member without KEELSON_HOLD_FEATURE_LEVEL",
      ];
      await expectHealthyOrSlow(own, releasedLevel < newestLevel ? holdWarnings : []);

      await startStandby({ executable: ensureReleased(), env: held });
      await replace(0, release, held);
      // The last release must also load a snapshot from this build.
      await replace(1, release, held, true);
      await useFeatures("returning", release);
      await replace(2, release, held);
      await useFeatures("returned", release);
      expect((await overview()).featureLevel).toBe(releasedLevel);
      await untilAgreed();
      await expectHealthyOrSlow(release);
      await expectInBackups(release, "rolled-back.db", written);
      await succeed(release, "snapshot restore held.db --data-dir held");

      for (const position of names.keys()) await replace(position, own);
      await startStandby({});
      const raised = `"featureLevel":${newestLevel},"msg":"raised the feature level`;
      if (releasedLevel < newestLevel)
        await until("the level is raised", () => servers.every((server) => server.log().includes(raised)));
      await useFeatures("finished", own);
      await succeed(own, `rollback now ${acknowledged[0]}`);
      await moreWrites();
      await untilAgreed();
      writing.abort();
      await writer;
      const encrypted = /Encryption +encrypted on (all|m1, m2, m3)/;
      const isEncrypted = async () => encrypted.test((await run(own, "status")).output);
      await until("all members are encrypted", isEncrypted, 90_000);
      // Check this first: after the rejected writes below, the status reports an exhausted quota.
      await expectHealthyOrSlow(own);

      const expected = Object.fromEntries(acknowledged.map((key) => [key, value(key)]));
      for (const position of names.keys()) {
        const response = await request("web", position, "/api/v1/keys?prefix=web/&limit=10000");
        const { keys } = (await response.json()) as { keys: { key: string; value: string }[] };
        expect(Object.fromEntries(keys.map(({ key, value: stored }) => [key, stored]))).toMatchObject(
          expected,
        );
        const status = async (path: string, init: RequestInit) =>
          (await request("web", position, path, init)).status;
        expect([
          await status("/api/v1/kv/other", { method: "PUT", body: "x" }),
          await status("/api/v1/kv/web/small/key", { method: "PUT", body: "x".repeat(200) }),
          await status("/api/v1/keys?prefix=web/", { method: "DELETE" }),
        ]).toEqual([403, 429, 409]);
      }

      // The newest backup is from before the level rose, so this replays the log that both builds archived.
      await expectInBackups(own, "restored.db", acknowledged);
    } finally {
      writing.abort();
      provider.stop();
      await Promise.all([...servers, standby].map((server) => server?.kill()));
    }
  },
);
