/** Follows each documented way to start Keelson, and then looks for access and secrets as somebody without credentials. */
import { expect } from "bun:test";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { sampleRoutes, sampleRpcs } from "../../tools/anonymous-requests";
import { composeTool } from "../../tools/deploy-tools";
import { etcdTool } from "../../tools/etcd";
import { ensureDebianProgram, which } from "../../tools/install";
import { apiServerTool, controllerManagerTool, helmTool } from "../../tools/kubernetes";
import { isFullLevel } from "../../tools/level";
import { manualPath } from "../../tools/manual";
import { isolatedTest } from "../containers/isolation";
import type { Host } from "../containers/network";
import { ensureSiteTools } from "../systemd/site";
import { bareImage, chart, compose, manualContainer, systemd } from "./deployed-ways";
import { migration, refusedMigration, standby } from "./etcd-ways";
import type { Installation } from "./installation";
import { dataName, filesIn, leaksInFiles, leaksInTexts, ProcessList, secretsIn } from "./leaks";
import { type Extent, listeningPorts, lonePeerPort, peerPort, servedOn } from "./requests";
import { demo, localCluster, npmStart, secureCluster } from "./terminal-ways";

interface Way {
  readonly name: string;
  /** `path` is the PATH for the documented commands. */
  readonly prepare: (path: string) => Promise<Installation>;
  /** What other local users can use on purpose. In a container, only its own processes are local. */
  readonly openLocally?: readonly string[];
  readonly isFullOnly?: boolean;
}

const clientPort = 2379;

/** Expecting these of an open member also proves that the test can detect access through each API. */
const clientApis = [...sampleRpcs, ...sampleRoutes, "WebSocket"];
const allOfOneMember = [...clientApis, lonePeerPort];

const ways: readonly Way[] = [
  // These are open to local users on purpose, like an etcd without flags.
  { name: "npm start", prepare: npmStart, openLocally: allOfOneMember },
  { name: "the demo", prepare: demo, openLocally: [...clientApis, peerPort], isFullOnly: true },
  { name: "the image without flags", prepare: bareImage, openLocally: allOfOneMember },
  {
    name: "a migration that a member without flags refuses",
    prepare: refusedMigration,
    openLocally: allOfOneMember,
  },

  { name: "the README's secure cluster", prepare: secureCluster },
  { name: "the cluster of init local", prepare: localCluster, isFullOnly: true },
  { name: "the manual's container", prepare: manualContainer },
  { name: "the Compose project", prepare: compose },
  { name: "the chart", prepare: chart, isFullOnly: true },
  { name: "the systemd service", prepare: systemd },
  ...(["certificates", "passwords"] as const).flatMap((login): Way[] => [
    {
      name: `a standby of an etcd with ${login}`,
      prepare: (path) => standby(path, login),
      openLocally: [lonePeerPort],
    },
    {
      name: `a migration from an etcd with ${login}`,
      prepare: (path) => migration(path, login),
      isFullOnly: login === "certificates",
    },
  ]),
];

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

async function check({ prepare, openLocally = [] }: Way): Promise<void> {
  const isLocallyOpen = clientApis.every((api) => openLocally.includes(api));
  process.umask(0o022);
  const processes = new ProcessList();
  const path = manualPath();
  // Anyone who works in a clone has Git.
  symlinkSync(which("git")!, join(path, "git"));
  const installation = await prepare(processes.recording(path));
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
      toLocalUsers: openLocally.toSorted(),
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

for (const way of ways.filter(({ isFullOnly }) => isFullLevel || isFullOnly !== true))
  isolatedTest(
    import.meta.path,
    `strangers get no access and no secrets: ${way.name}`,
    () => check(way),
    installTools,
  );
