/** What an operator does on the machines when a member is added, removed or replaced, or the cluster grows. */
import { basename, dirname, relative } from "node:path";
import { firstLabel } from "../../base/net/host-url";
import { hostOfUrl } from "../../base/net/loopback";
import { shellQuoted } from "../../base/text/shell-words";
import { deploymentOf, hasPods, replaceAdvice, replicasAdvice } from "../deployment/advice";
import { inheritedSettings, isCredentialFile, type Setting } from "../deployment/settings";
import {
  commandOf,
  freeNames,
  type Growth,
  hiddenValues,
  isLocal,
  isOwnCertificate,
  type NewMembers,
  onThisMachine,
  ownFlagsElsewhere,
  valueOf,
} from "./new-members";
import { keepData } from "../../base/text/keep-data";

export interface MachineTask {
  readonly text: string;
  readonly command?: string;
  /** The names of the members on whose machines the command is run. */
  readonly machines?: readonly string[];
}

/** The members that stay, and the size after the change. */
type Cluster = Omit<Growth, "count">;

const install = "sudo keelson init systemd --install";
const serviceDataDirectory = "/var/lib/keelson/data";
/** The name that a member takes by default, as a shell expands it on the new machine. */
const ownNameInShell = '"$(uname -n | cut -d. -f1)"';

/** The project of `keelson init compose` mounts the secret here. */
const isCompose = (settings: readonly Setting[]): boolean =>
  valueOf(settings, "cluster-secret-file") === "/etc/keelson/secrets/shared/cluster-secret";

/** `isRepair` is true if the new member takes the name of an existing one. */
export function startTasks(cluster: Cluster, name: string, isRepair: boolean): MachineTask[] {
  const { settings, members } = cluster;
  const deployment = deploymentOf(settings);
  if (hasPods(deployment) || (isRepair && isLocal(members)))
    return [{ text: replaceAdvice(deployment, name) }];
  if (isCompose(settings)) return inCompose(cluster, [name], isRepair);
  return isLocal(members) ? onLoopback(cluster, [name]) : onNewMachine(cluster, name, isRepair);
}

/** The tasks of `startTasks` for `keelson scale`, which has no member names. `commands` has only the start commands. */
export function newMembers(growth: Growth): NewMembers {
  const { settings, members, count, size } = growth;
  if (count === 0) return { instructions: [], commands: [] };
  const deployment = deploymentOf(settings);
  if (hasPods(deployment)) return { instructions: [replicasAdvice(deployment, size)], commands: [] };
  const names = freeNames(growth);
  const tasks = isCompose(settings)
    ? inCompose(growth, names, false)
    : isLocal(members)
      ? onLoopback(growth, names)
      : onNewMachine(growth, undefined, false);
  const start = tasks.pop()!;
  const preparations = tasks.map(({ text, command }) =>
    command === undefined ? text : `${text} \`${command.replaceAll("\n", " ")}\``,
  );
  return { instructions: [...preparations, start.text], commands: start.command!.split("\n") };
}

function onLoopback(cluster: Cluster, names: readonly string[]): MachineTask[] {
  const { settings } = cluster;
  const which = names.length === 1 ? "this command" : "each of these commands";
  return [
    ...[...certificateNotes(settings, names.join(", ")), ...hiddenValues(settings)].map((text) => ({ text })),
    {
      text: `The members use loopback addresses, so run ${which} on their machine:`,
      command: onThisMachine(cluster, names).join("\n"),
      machines: names,
    },
  ];
}

/** For the time after the change. */
export function finishTasks(
  cluster: Cluster,
  removed: string | undefined,
  added: string | undefined,
): MachineTask[] {
  const { settings, usesDns } = cluster;
  const isService = deploymentOf(settings) === "systemd";
  const tasks: MachineTask[] = [];
  if (removed !== undefined) {
    const command = "sudo systemctl disable --now keelson";
    if (isService)
      tasks.push({
        text: `On ${removed}, if it still exists, stop the service:`,
        command,
        machines: [removed],
      });
    else if (isCompose(settings))
      tasks.push({
        text: `Remove the container, and then delete the service ${removed} from compose.yaml:`,
        command: `docker compose rm --stop --force ${shellQuoted(removed)}`,
      });
    else tasks.push({ text: `Stop ${removed} if it is still running.` });
    const paths = isService ? `, by default in \`${serviceDataDirectory}\` and \`/etc/keelson\`` : "";
    const key = valueOf(settings, "encryption-key-file") ? ", and its master key file" : "";
    tasks.push({
      text: `Erase the data, secrets and settings on ${removed}${paths}${key}. If it was unreachable or fenced, first keep a copy of its data.`,
    });
    if (usesDns)
      tasks.push({ text: `Delete ${removed} from the DNS records of ${valueOf(settings, "peers")}.` });
  }
  if (isService && added !== undefined)
    tasks.push({
      text: `In your home directory on ${added}, delete the secrets that the installation has copied to \`/etc/keelson\`.`,
    });
  return [...tasks, { text: "Update the endpoints of your clients, including KEELSON_ENDPOINTS." }];
}

/** Undefined unless the members' peer URLs differ only in their names. The new member then finds its own address. */
function peerUrlFor(added: string, { members }: Cluster): string | undefined {
  const urls = members.map(({ name, peerURLs: [url = ""] }) =>
    firstLabel(hostOfUrl(url)) === name.toLowerCase()
      ? url.replace(/(?<=\/\/)[^.:]+/, () => added)
      : undefined,
  );
  return new Set(urls).size === 1 ? urls[0] : undefined;
}

/** Lists host names instead of URLs if the operator has done so. A single name would be taken for a DNS group. */
function peersOf({ settings, usesDns, members }: Cluster, ...addedUrls: (string | undefined)[]): string {
  const given = valueOf(settings, "peers")!;
  if (usesDns) return given;
  const urls = [
    ...members.map(({ peerURLs }) => peerURLs[0]!),
    ...addedUrls.flatMap((url) => url ?? []),
  ].sort();
  const keepsUrls = given.includes("://") || urls.length === 1;
  return urls.map((url) => (keepsUrls ? url : url.replaceAll(/^https?:\/\/|(?<!\]):2380$/g, ""))).join();
}

function certificateNotes(settings: readonly Setting[], added: string): string[] {
  const flags = inheritedSettings(settings).flatMap(({ name }) =>
    isOwnCertificate(name) ? `--${name}` : [],
  );
  if (flags.length === 0) return [];
  return [
    `Issue certificates for ${added}, for example with \`keelson certs\`, and store them where the command below expects them (${flags.join(", ")}).`,
  ];
}

/** Without a `chosen` name, the tasks fit any number of machines, and each member is named after its host. */
function onNewMachine(cluster: Cluster, chosen: string | undefined, isRepair: boolean): MachineTask[] {
  const name = chosen ?? "each new machine";
  const { settings, usesDns } = cluster;
  const isService = deploymentOf(settings) === "systemd";
  const source = valueOf(settings, "name")!;
  const url = chosen && peerUrlFor(chosen, cluster);
  const peers = peersOf(cluster, url);
  const { own, instructions } = ownFlagsElsewhere(settings);
  if (isService && own["data-dir"] === serviceDataDirectory) delete own["data-dir"];
  const { copies, moved } = inHomeDirectory(cluster, isService);
  const host = shellQuoted(url === undefined ? (chosen ?? "HOST") : hostOfUrl(url));
  const folders = new Set([...copies.values()].map((to) => dirname(to)).filter((folder) => folder !== "."));
  const copyCommands = [
    ...[...folders].map((folder) => `ssh ${host} mkdir -p ${folder}`),
    ...[...copies].map(([from, to]) =>
      isService
        ? `sudo cat ${shellQuoted(from)} | ssh ${host} 'umask 077 && cat > ${to}'`
        : `scp ${shellQuoted(from)} ${host}:${to === basename(from) ? "" : to}`,
    ),
  ];
  const notes = [
    isRepair &&
      `Stop the old ${name} if it is still running. If you reuse its machine, empty its data directory. ${keepData}.`,
    `Install the same version of \`keelson\` on ${name}. The members must be able to reach ${url === undefined ? "its peer port" : `\`${url}\``}.`,
    `If backups use a mounted directory or credentials from the environment, provide them on ${name} too.`,
    isService && "If sudo does not find `keelson`, as on RHEL, use its full path.",
    usesDns && `Add ${name} to the DNS records of ${peers}.`,
    ...certificateNotes(settings, name),
    valueOf(settings, "apply-file") &&
      `If the setup file refers to variables, absolute paths or files that are not copied below, provide them on ${name}.`,
    valueOf(settings, "encryption-key-file") &&
      "To keep the master key off the disk that has the data, change its destination in the commands below.",
    valueOf(settings, "encryption-kms-endpoint") && `Start the KMS plugin on ${name}.`,
    ...hiddenValues(settings),
    ...instructions,
  ];
  const copying = {
    text: `On ${source}, copy the required files${isService ? "" : " from the member's working directory"}${chosen ? "" : " to each new HOST"}:`,
    // One list, so that a password prompt does not consume the following lines when they are pasted.
    command: copyCommands.join(" &&\n"),
    machines: [source],
  };
  const command = commandOf(
    { ...cluster, settings: moved },
    { peers, ...(chosen && { name }), ...own },
    chosen ? shellQuoted(chosen) : ownNameInShell,
    isService ? `${install} --` : undefined,
  );
  return [
    ...notes.flatMap((text) => (text ? { text } : [])),
    ...(copies.size === 0 ? [] : [copying]),
    {
      text: `On ${name}, ${isService ? "install the service" : "start the member"} from your home directory:`,
      command,
      machines: [name],
    },
  ];
}

/** Files are copied to the home directory, because no other directory is known to exist and to be writable. */
function inHomeDirectory({ settings, passwordFiles = [] }: Cluster, isService: boolean) {
  const copies = new Map<string, string>();
  // The setup file finds these relative to itself.
  for (const path of passwordFiles) {
    const there = relative(dirname(valueOf(settings, "apply-file")!), path);
    if (/^\w[\w./-]*$/.test(there)) copies.set(path, there);
  }
  const copy = (path: string): string => {
    // The shell on the other machine reads this name too.
    let name = basename(path)
      .replace(/^cluster-secret$/, "cluster.secret")
      .replaceAll(/^-|[^\w.-]/g, "_");
    while ([...copies].some(([from, to]) => to === name && from !== path)) name += "-2";
    copies.set(path, name);
    return name;
  };
  const valueThere = ({ name, value }: Setting): string => {
    if (name === "auth-token") return value.replaceAll(/(?<=\b(?:pub|priv)-key=)[^,]+/g, copy);
    if (isOwnCertificate(name)) return isService ? value.replace(/^\/etc\/keelson\//, "") : value;
    return isCredentialFile(name) && value !== "" ? copy(value) : value;
  };
  const inherited = inheritedSettings(settings);
  const moved = settings.map((one) => (inherited.includes(one) ? { ...one, value: valueThere(one) } : one));
  return { copies, moved };
}

function inCompose(cluster: Cluster, names: readonly string[], isRepair: boolean): MachineTask[] {
  const services = names.map((name) => shellQuoted(name));
  const service = services.join(" ");
  const start = { text: "Start the container:", command: `docker compose up -d ${service}` };
  if (isRepair) {
    const text = `${keepData}. Remove the container, and then delete its data volume with \`docker volume rm\`:`;
    return [{ text, command: `docker compose rm --stop --force ${service}` }, start];
  }
  const flags = `\`--peers=${peersOf(cluster, ...names.map((name) => peerUrlFor(name, cluster)))}\` and \`--cluster-size=${cluster.size}\``;
  return [
    {
      text: "In the project's directory, issue the certificates:",
      command: `keelson certs --dir secrets/certs ${services.map((one) => `${one}=${one}`).join(" ")} && keelson init compose .`,
    },
    {
      text: `In compose.yaml, set ${flags}. Copy the last member's service as ${names.join(" and ")}, with its own host name, published port, data volume and certificate directory.`,
    },
    start,
  ];
}
