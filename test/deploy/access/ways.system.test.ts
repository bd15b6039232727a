/** Follows each documented way to start Keelson, and then looks for access and secrets as somebody without credentials. */
import { expect } from "bun:test";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { sampleRoutes, sampleRpcs } from "../../tools/anonymous-requests";
import { composeTool } from "../../tools/deploy-tools";
import { etcdTool } from "../../tools/etcd";
import { ensureDebianProgram, which } from "../../tools/install";
import { apiServerTool, controllerManagerTool, helmTool } from "../../tools/kubernetes";
import { manualPath } from "../../tools/manual";
import { isolatedTest } from "../containers/isolation";
import type { Host } from "../containers/network";
import { ensureSiteTools } from "../systemd/site";
import { bareImage, chart, compose, manualContainer, systemd } from "./deployed-ways";
import { migration, refusedMigration, standby } from "./etcd-ways";
import type { Installation } from "./installation";
import { dataName, filesIn, leaksInFiles, leaksInTexts, ProcessList, secretsIn } from "./leaks";
import { type Extent, listeningPorts, servedOn } from "./requests";
import { demo, localCluster, npmStart, secureCluster } from "./terminal-ways";

/** `path` is the PATH for the documented commands. */
type Way = (path: string) => Promise<Installation>;

const closedWays: Readonly<Record<string, Way>> = {
  "the README's secure cluster": secureCluster,
  "the cluster of init local": localCluster,
  "the manual's container": manualContainer,
  "the Compose project": compose,
  "the chart": chart,
  "the systemd service": systemd,
  "a standby of an etcd with certificates": (path) => standby(path, "certificates"),
  "a standby of an etcd with passwords": (path) => standby(path, "passwords"),
  "a migration from an etcd with certificates": (path) => migration(path, "certificates"),
  "a migration from an etcd with passwords": (path) => migration(path, "passwords"),
};

/** Open to local users on purpose, as etcd is without flags. In a container, only its own processes are local. */
const locallyOpenWays: Readonly<Record<string, Way>> = {
  "npm start": npmStart,
  "the demo": demo,
  "the image without flags": bareImage,
  "a member without flags, into which a protected etcd is not migrated": refusedMigration,
};

const clientPort = 2379;

/** Expecting these of an open member proves that the test can detect access through each API. */
const everyApi = [...sampleRpcs, ...sampleRoutes, "WebSocket", "GET /members", "peer handshake"].toSorted();

/** Starts Keelson, while another machine keeps trying. Resolves with the requests that were served. */
async function servedWhileStarting(installation: Installation): Promise<string[]> {
  const served: string[] = [];
  const started = installation.start().then(() => true);
  while (!(await Promise.race([started, Bun.sleep(200)]))) {
    const host = installation.host();
    if (host !== undefined && listeningPorts(host).includes(clientPort))
      served.push(...(await servedOn(host.address, [clientPort], "sample")));
  }
  return [...new Set(served)];
}

async function servedLocally(host: Host, extent: Extent): Promise<string[]> {
  const program = [
    process.execPath,
    join(import.meta.dir, "requests.ts"),
    extent,
    ...listeningPorts(host).map(String),
  ];
  const child = Bun.spawn(["nsenter", `--target=${host.pid}`, "--net", ...program], { stderr: "inherit" });
  return (await child.stdout.json()) as string[];
}

async function check(way: Way, isLocallyOpen: boolean): Promise<void> {
  process.umask(0o022);
  const processes = new ProcessList();
  const path = manualPath();
  // Anyone who works in a clone has Git.
  symlinkSync(which("git")!, join(path, "git"));
  const installation = await way(processes.recording(path));
  try {
    const whileStarting = await servedWhileStarting(installation);
    const { directories } = installation;
    const host = installation.host()!;
    const secrets = secretsIn(directories);
    expect(listeningPorts(host)).toContain(clientPort);
    expect(directories.flatMap(filesIn).filter((file) => dataName.test(file))).not.toBeEmpty();
    expect({
      whileStarting,
      toOtherMachines: await servedOn(host.address, listeningPorts(host), "all"),
      toLocalUsers: await servedLocally(host, isLocallyOpen ? "sample" : "all"),
      leaks: [
        ...leaksInTexts({ ...installation.texts(), "the process list": processes.text() }, secrets),
        ...directories.flatMap((directory) => leaksInFiles(directory, secrets)),
      ],
    }).toEqual({
      whileStarting: [],
      toOtherMachines: [],
      toLocalUsers: isLocallyOpen ? everyApi : [],
      leaks: [],
    });
    if (!isLocallyOpen) expect(secrets.size).toBePositive();
  } finally {
    await installation.stop?.();
  }
}

function installTools(): void {
  ensureSiteTools();
  ensureDebianProgram("openssl");
  for (const tool of [etcdTool, composeTool, helmTool, apiServerTool, controllerManagerTool]) tool.ensure();
}

for (const [name, way] of Object.entries(closedWays))
  isolatedTest(
    import.meta.path,
    `closed to other machines and local users: ${name}`,
    () => check(way, false),
    installTools,
  );

for (const [name, way] of Object.entries(locallyOpenWays))
  isolatedTest(import.meta.path, `open only to local users: ${name}`, () => check(way, true), installTools);
