/** "Client libraries" and "REST with curl", word for word, against a secure cluster with the host names of the text. */
import { expect, test } from "bun:test";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { devDependencies } from "../../package.json";
import {
  compileTypeScript,
  ensureClientLibraries,
  goExampleTool,
  goPinsFile,
  javaLibrariesTool,
  javaPinsFile,
  pythonLibrariesTool,
  pythonPinsFile,
  typeScriptLibrariesTool,
  typeScriptPinsFile,
} from "../tools/client-libraries";
import { scriptOf, stepsOf, undocumentedOutputs } from "../tools/documented-output";
import { repositoryDir, runToEnd } from "../tools/install";
import { manualBlock, manualPath, markedBlocks, pageText } from "../tools/manual";
import { freePorts, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { isolatedTest } from "./containers/isolation";
import { startNetwork } from "./containers/network";

/** A shell script that runs in the background. */
class Script {
  stdout = "";
  stderr = "";
  exitCode: number | null | undefined;
  readonly #closed: Promise<unknown>;

  constructor(text: string, cwd: string, env: Readonly<Record<string, string>>) {
    const child = spawn("bash", ["--norc", "-ec", text], { cwd, env: { ...process.env, ...env } });
    child.stdout.on("data", (chunk: Buffer) => (this.stdout += chunk.toString()));
    child.stderr.on("data", (chunk: Buffer) => (this.stderr += chunk.toString()));
    this.#closed = once(child, "close").then(([code]) => (this.exitCode = code as number | null));
  }

  /** Resolves to standard output. Rejects if the script fails. */
  async output(): Promise<string> {
    await this.#closed;
    if (this.exitCode !== 0) throw new Error(`exit code ${this.exitCode}:\n${this.stdout}${this.stderr}`);
    return this.stdout;
  }

  /** Waits for a condition. The script must not exit in the meantime. */
  until(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
    const check = async (): Promise<boolean> => {
      if (this.exitCode !== undefined)
        throw new Error(`exited before ${what}:\n${this.stdout}${this.stderr}`);
      await Bun.sleep(100);
      return holds();
    };
    return until(what, check, 120_000);
  }
}

/** Starts db-1 to db-3. This process is the workstation. */
async function startCluster() {
  const cwd = scratchDir("clients");
  const env: Record<string, string> = { PATH: `${manualPath()}:${process.env["PATH"]}` };
  const start = (text: string): Script => new Script(text, cwd, env);
  const network = await startNetwork({ addresses: {}, services: {} });
  const hostsFile = join(cwd, "hosts");
  writeFileSync(hostsFile, "127.0.0.1 localhost\n");
  runToEnd(["mount", "--bind", hostsFile, "/etc/hosts"]);

  async function startMember(hostname: string, command: string): Promise<void> {
    const { address, pid } = await network.addHost({ hostname });
    appendFileSync(hostsFile, `${address} ${hostname}\n`);
    const home = join(cwd, hostname);
    const enter = `mkdir ${home}; cp cluster.secret ${home}; cd ${home}; exec nsenter -t ${pid} --net --uts`;
    // Each call of curl has its password checked.
    start(`${enter} env KEELSON_BCRYPT_COST=4 bash -ec ${Bun.$.escape(command)} >log 2>&1`);
  }

  await start("keelson keygen cluster.secret").output();
  const names = ["db-1", "db-2", "db-3"];
  for (const name of names)
    await startMember(name, `keelson --peers ${names.join()} --cluster-secret-file cluster.secret --secure`);
  const connect = "export KEELSON_ENDPOINTS=db-1:2379 KEELSON_SECRET_FILE=cluster.secret";
  const printed = await start(`${connect}\n${manualBlock("client user")}printf %s "$APP_PASSWORD"`).output();
  env["APP_PASSWORD"] = printed.split("\n").at(-1)!;

  await start(`${connect}\nkeelson credentials --client root`).output();
  const connection = `${manualBlock("rest: secure")}\n`;
  const curl = (words: string): Promise<string> => start(`${connection}curl -fsS ${words}`).output();
  return { cwd, env, start, curl, startMember, [Symbol.dispose]: () => network.stop() };
}

test("the library versions in the manual are the tested ones", () => {
  const page = pageText("web/docs/clients.md");
  const pinned = (file: string, pattern: RegExp): string => pattern.exec(readFileSync(file, "utf8"))![1]!;
  for (const text of [
    `go.etcd.io/etcd/client/v3@${pinned(goPinsFile, /etcd\/client\/v3 (\S+)/)}`,
    pinned(pythonPinsFile, /^(etcd-sdk-python==.*)/m),
    pinned(pythonPinsFile, /^(openapi-python-client==.*)/m),
    pinned(pythonPinsFile, /^(openapi-generator-cli==.*)/m),
    ...["openapi-fetch", "openapi-typescript", "typescript"].map(
      (name) => ` ${name}@${pinned(typeScriptPinsFile, new RegExp(`"${name}": "(.*)"`))}`,
    ),
    `etcd3@${devDependencies.etcd3}`,
    `io.etcd:jetcd-core:${pinned(javaPinsFile, /jetcd-core<\/artifactId>\s*<version>(.*)</)}`,
  ])
    expect(page).toContain(text);
});

test("the script for application tests provides an empty member, passes on the exit code and cleans up", async () => {
  const cwd = scratchDir("application");
  const [port] = await freePorts(1);
  writeFileSync(join(cwd, "with-keelson.sh"), manualBlock("client tests").replaceAll("12379", String(port)));
  const env = { PATH: `${manualPath()}:${process.env["PATH"]}`, TMPDIR: cwd };
  const tests = `sh -c 'curl -fsSX PUT $ETCD_ENDPOINT/api/v1/kv/a -d 1; exit 7'`;
  const script = `bash with-keelson.sh ${tests} || echo "exit code $?"; ls`;
  expect(await new Script(script, cwd, env).output()).toMatch(
    /^\{.*"created":true.*\nexit code 7\nwith-keelson.sh\n$/,
  );
  await expect(fetch(`http://127.0.0.1:${port}/livez`)).rejects.toThrow();
});

type Cluster = Awaited<ReturnType<typeof startCluster>>;

async function runClientExamples({ cwd, env, start, curl }: Cluster): Promise<void> {
  const python = pythonLibrariesTool.ensure();
  Object.assign(env, {
    PYTHONPATH: python,
    PATH: `${python}/bin:${env["PATH"]}`,
  });
  writeFileSync(join(cwd, "example.py"), manualBlock("client: Python"));
  writeFileSync(join(cwd, "example.mjs"), manualBlock("client: JavaScript"));
  writeFileSync(join(cwd, "Example.java"), manualBlock("client: Java"));
  symlinkSync(join(repositoryDir, "node_modules"), join(cwd, "node_modules"));
  const documented = manualBlock("client output");
  const beforeLock = documented.replace("locked\n", "");

  // A lock of the REST API does not block JavaScript, whose lock is a single key.
  const lock = "$api/locks//locks/report";
  const held = `-H 'Content-Type: application/json' -d '{"ttl":600}' ${lock}`;
  const { lease } = JSON.parse(await curl(held)) as { lease: string };
  expect(await start("node example.mjs").output()).toBe(documented);

  // It blocks Java and Go. The tool for Go has compiled the block "client: Go".
  const java = `java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '${javaLibrariesTool.ensure()}/*' Example.java`;
  const waiters: Script[] = [];
  for (const command of [java, goExampleTool.ensure()]) {
    const example = start(command);
    waiters.push(example);
    await example.until("it has seen the change", () => example.stdout === beforeLock);
    await example.until(
      "it waits for the lock",
      async () => (JSON.parse(await curl(lock)) as { waiting: unknown[] }).waiting.length === waiters.length,
    );
  }
  expect(waiters.map(({ stdout }) => stdout)).toEqual([beforeLock, beforeLock]);
  await curl(`-X DELETE "${lock}?lease=${lease}&revoke"`);
  for (const example of waiters) expect(await example.output()).toBe(documented);

  const key = "$api/kv//locks/report";
  await curl(`-X PUT -d held ${key}`);
  await expect(start("node example.mjs").output()).rejects.toThrow("Failed to acquire a lock");
  const leases = (): Promise<string[]> =>
    curl("$api/leases").then((list) => list.match(/(?<="id":")\w+/g) ?? []);
  const earlier = await leases();
  const example = start("python3 -u example.py");
  await example.until("it has seen the change", () => example.stdout === beforeLock);
  await example.until("it has a lease", async () => (await leases()).some((id) => !earlier.includes(id)));
  expect(example.stdout).toBe(beforeLock);
  await curl(`-X DELETE ${key}`);
  expect(await example.output()).toBe(documented);

  // The Python library picks a random member to log in. Its first pick here is one that refuses connections.
  const pickLastFirst =
    "import random\npicks = [-1]\nrandom.choice = lambda of: of[picks.pop() if picks else 0]\n";
  const memberDown = manualBlock("client: Python").replace('"db-3"', '"localhost"');
  writeFileSync(join(cwd, "member_down.py"), pickLastFirst + memberDown);
  expect(await start("python3 member_down.py").output()).toBe(documented);
}

async function runGeneratedClients({ cwd, start, curl }: Cluster): Promise<void> {
  rmSync(join(cwd, "node_modules"));
  symlinkSync(join(typeScriptLibrariesTool.ensure(), "node_modules"), join(cwd, "node_modules"));
  await start(manualBlock("download the document")).output();

  // The generator skips what it does not understand, and only prints a warning.
  const generator = start(manualBlock("generate: openapi-python-client"));
  expect((await generator.output()) + generator.stderr).not.toMatch(/warning|error/i);
  await start(manualBlock("generate: openapi-generator") + manualBlock("generate: openapi-fetch")).output();

  const node = `${compileTypeScript} generated.mts; NODE_EXTRA_CA_CERTS=credentials/ca.crt node generated.mjs`;
  for (const [marks, file, command] of [
    [["generated: openapi-python-client"], "generated.py", "python3 generated.py"],
    [
      ["generated: openapi-generator", "generated: openapi-generator, lease"],
      "generated.py",
      "python3 generated.py",
    ],
    [["generated: openapi-fetch", "generated: openapi-fetch, calls"], "generated.mts", node],
  ] as const) {
    writeFileSync(join(cwd, file), marks.map(manualBlock).join(""));
    await curl("-X DELETE $api/kv/app/greeting");
    expect([marks, await start(command).output()]).toEqual([marks, manualBlock("generated output")]);
    expect(await curl("$api/kv/app/greeting")).toBe("hello");
  }
}

async function runCurlExamples(cluster: Cluster): Promise<void> {
  const blocks = markedBlocks("web/docs/rest.md").filter(({ mark }) => mark !== "tour, second terminal");
  expect(blocks.map(({ mark }) => mark)).toContainValues([
    "rest: add a member",
    "rest: wait for a member",
    "rest: remove a member",
  ]);
  const steps = blocks.flatMap(({ text }) => stepsOf(text));
  const reader = cluster.start(scriptOf(steps));
  const printedCommand = (): string | undefined =>
    /"command":("keelson (?:[^"\\]|\\.)*")/.exec(reader.stdout)?.[1];
  await reader.until("the command for the new member is printed", () => printedCommand() !== undefined);
  await cluster.startMember("db-4", JSON.parse(printedCommand()!) as string);
  expect(undocumentedOutputs(steps, await reader.output())).toEqual([]);
  expect(await cluster.curl("$api/members")).not.toContain("db-4");
}

isolatedTest(
  import.meta.path,
  "the examples for libraries and curl work on a secure cluster, and a held lock blocks them",
  async () => {
    using cluster = await startCluster();
    await runClientExamples(cluster);
    await runGeneratedClients(cluster);
    await runCurlExamples(cluster);
  },
  ensureClientLibraries,
);
