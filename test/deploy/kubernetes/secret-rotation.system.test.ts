/** Rotates the cluster secret with the commands of the manual, under a real API server and a Java client. */
import { afterAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { ClusterMember } from "../../tools/cluster";
import { ensureDebianProgram } from "../../tools/install";
import { manualBlock, manualPath } from "../../tools/manual";
import { newSecureCluster, urlOf } from "../../tools/secure-cluster";
import { freePorts, scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { runShell } from "../manual-shell";
import { startApiServer } from "./control-plane";

const cwd = scratchDir("rotation");
const cluster = await newSecureCluster({ size: 3 });
const [apiPort, supervisorPort] = await freePorts(2);
afterAll(() => cluster.kill());

const secretOf = ({ name }: ClusterMember): string => join(cwd, name, "cluster-secret");
const launch = (member: ClusterMember) =>
  cluster.launch(member, { flags: [`--cluster-secret-file=${secretOf(member)}`] });

/** Stands in for systemd: restarts the member that the path names, and answers when it is ready. */
async function restart(request: Request): Promise<Response> {
  const member = cluster.members.find(({ name }) => request.url.endsWith(`/${name}`))!;
  await member.stop();
  await launch(member);
  await cluster.serving([member]);
  return new Response();
}

function shell(script: string): Promise<string> {
  const prelude = `
    export KEELSON_ENDPOINTS=${cluster.endpoints} KEELSON_SECRET_FILE=cluster.secret
    ssh() { machine=\${1#root@}; eval "\${2//\\/etc\\/keelson\\/secrets/$machine}"; }
    systemctl() { curl -sSf --noproxy '*' http://127.0.0.1:${supervisorPort}/$machine; }
    keytool() { command keytool "$@" -storepass changeit; }
    ${manualBlock("rotation function")}`;
  const path = `${manualPath()}:${dirname(realpathSync(ensureDebianProgram("javac")))}`;
  return runShell(`${prelude}\n${script}`.replaceAll(/\bdb-(\d)\b/g, "m$1"), { cwd, path });
}

const javaClient = `class Get {
  public static void main(String[] urls) throws Exception {
    java.net.URI.create(urls[0]).toURL().openStream().close();
  }
}`;
const connectWithJava = () =>
  shell(
    `java -Djavax.net.ssl.trustStore=truststore.p12 -Djavax.net.ssl.trustStorePassword=changeit Get.java ${urlOf(cluster.members[0]!)}/livez`,
  );

const acknowledged: string[] = [];

/** Starts the API server, and writes through it during `work`. No write may fail, and none may be lost. */
async function underApiServer(work: () => Promise<unknown>): Promise<void> {
  const files = join(cwd, "credentials");
  const flags = `--advertise-address=127.0.0.1 --endpoint-reconciler-type=none --etcd-cafile=${files}/ca.crt
    --etcd-certfile=${files}/root.crt --etcd-keyfile=${files}/root.key`;
  const { api, child } = startApiServer(scratchDir("api-server"), cluster.endpoints, apiPort!, flags);
  const exited = once(child, "close");
  const path = "/api/v1/namespaces/default/configmaps";
  const write = async (): Promise<boolean> => {
    await Bun.sleep(20);
    const name = crypto.randomUUID();
    await api.request("POST", path, { metadata: { name } });
    return acknowledged.push(name) > 0;
  };
  const failures: string[] = [];
  const done = new AbortController();
  try {
    await untilAnswered("the API server writes", write, 180_000);
    const writers = Array.from({ length: 4 }, async () => {
      while (!done.signal.aborted) await write().catch((error: unknown) => failures.push(String(error)));
    });
    await work();
    const wanted = acknowledged.length + 5;
    await until("the API server still writes", () => acknowledged.length >= wanted);
    done.abort();
    await Promise.all(writers);
    expect(failures).toEqual([]);
    const { items } = await api.request<{ items: { metadata: { name: string } }[] }>("GET", path);
    const stored = new Set(items.map(({ metadata }) => metadata.name));
    expect(acknowledged.filter((name) => !stored.has(name))).toEqual([]);
  } finally {
    done.abort();
    child.kill("SIGKILL");
    await exited;
  }
}

test("the API server fails no write while the secret is rotated, and Java trusts the members throughout", async () => {
  await using _supervisor = Bun.serve({
    hostname: "127.0.0.1",
    port: supervisorPort!,
    idleTimeout: 0,
    fetch: restart,
  });
  symlinkSync(cluster.secretFile, join(cwd, "cluster.secret"));
  writeFileSync(join(cwd, "Get.java"), javaClient);
  for (const member of cluster.members) {
    mkdirSync(dirname(secretOf(member)));
    copyFileSync(cluster.secretFile, secretOf(member));
    await launch(member);
  }
  await cluster.voters();
  await shell(`keelson credentials --client root
    keytool -importcert -noprompt -alias keelson -file credentials/ca.crt -keystore truststore.p12`);

  await underApiServer(async () => {
    await shell(manualBlock("rotation step 1"));
    await connectWithJava();
    await cluster.reportsRotation(
      "step 1 of 3 is complete",
      "root at 127.0.0.1",
      "a password or token client",
    );
    for (const command of ["status", "doctor"])
      expect((await cluster.run(command)).out.replaceAll(/\s+/g, " ")).toContain("restart every client");
    await shell("cp -r credentials old");
    await shell(manualBlock("rotation clients"));
  });
  await underApiServer(async () => {
    await connectWithJava();
    await cluster.reportsRotation("step 1 of 3 is complete", "No certificate of the old secret");
    await shell(manualBlock("rotation step 2"));
    await connectWithJava();
    await cluster.reportsRotation("ready for step 3");
    await shell(manualBlock("rotation step 3"));
    await cluster.reportsRotation("only one cluster secret");
    await shell("keelson credentials; keytool -delete -alias keelson -keystore truststore.p12");
  });
  await underApiServer(connectWithJava);
});

test("a repeated step 1 keeps its files, and a failed roll keeps the operator's secret", async () => {
  const step = manualBlock("rotation step 1");
  await shell(`mkdir repeated; cp cluster.secret repeated; cd repeated
    ssh() { :; }
    ${step}
    cp step1.secret first
    ${step}
    ssh() { false; }
    keelson() { :; }
    roll step3.secret || test "$(cat first)" = "$(cat cluster.secret)"`);
});

test("commands without a timeout end when their certificate is from the removed secret", async () => {
  const files = [`--cert=${cwd}/old/root.crt`, `--key=${cwd}/old/root.key`];
  const ended = Promise.all(
    ["watch a", "lock a", "elect -l a"].map((words) => cluster.run(`ctl ${words}`, ...files)),
  );
  await until("the commands end", () => Bun.peek.status(ended) !== "pending", 60_000);
  for (const { code, error } of await ended) {
    expect(code).not.toBe(0);
    expect(error).toContain("client certificate that it trusts");
  }
});

test("the step of the next rotation is known even if all members restart at once", async () => {
  const lines = [readFileSync(cluster.secretFile, "utf8"), randomBytes(32).toHex()];
  for (const step of [1, 2]) {
    await Promise.all(cluster.members.map((member) => member.kill()));
    for (const path of [cluster.secretFile, ...cluster.members.map(secretOf)])
      writeFileSync(path, lines.join("\n"));
    await Promise.all(cluster.members.map(launch));
    await cluster.reportsRotation(`step ${step} of 3 is complete`);
    lines.reverse();
  }
});
