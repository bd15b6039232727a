/** The commands that start new members of a managed cluster, derived from the settings of this member. */
import { dirname, join } from "node:path";
import { urlOf } from "../../base/net/host-url";
import { hostOfUrl, isLoopbackUrl, isUnspecifiedHost } from "../../base/net/loopback";
import { shellQuoted } from "../../base/text/shell-words";
import { secrecyOf } from "../../config/settings";
import type { Member } from "../../proto/gen/etcd/rpc_pb";
import { inheritedSettings, isCredentialFile, type Setting, splitAtName } from "../deployment/settings";

export interface NewMembers {
  readonly instructions: readonly string[];
  /** One for all new machines, or one for each member if the cluster is on loopback. Empty if no member is missing. */
  readonly commands: readonly string[];
}

/** How this member was started. */
export interface Model {
  readonly settings: readonly Setting[];
  /** Whether `--peers` has a name that stands for several members. */
  readonly usesDns: boolean;
  /** The password files that `--apply-file` names. */
  readonly passwordFiles?: readonly string[] | undefined;
}

export interface Growth extends Model {
  readonly members: readonly Pick<Member, "name" | "peerURLs" | "clientURLs">[];
  /** Members that are being removed. They may still use their ports. */
  readonly leaving?: Growth["members"];
  readonly size: number;
  /** The number of members to start. */
  readonly count: number;
  /** Names that a new member must not take, because they are reserved or excluded. */
  readonly barred?: readonly string[];
}

const listeners = [
  "listen-client-urls",
  "listen-peer-urls",
  "listen-client-http-urls",
  "listen-metrics-urls",
];
/** The `from` of a value that each member derives for itself. */
const derivedOrigins = new Set(["--peers", "--secure", "host name"]);

export const valueOf = (settings: readonly Setting[], flag: string): string | undefined =>
  settings.find(({ name }) => name === flag)?.value;

export const isLocal = (members: Growth["members"]): boolean =>
  members.every(({ peerURLs }) => peerURLs.every(isLoopbackUrl));

/** Whether the files of this flag are issued for one member, and so must not be copied. */
export const isOwnCertificate = (flag: string): boolean =>
  /^(?:certs-dir|(?:peer-)?(?:client-)?(?:cert|key)-file)$/.test(flag);

export function hiddenValues(settings: readonly Setting[]): string[] {
  return settings.flatMap(({ name, value }) =>
    secrecyOf(name) !== "command" || name.includes("-old-")
      ? []
      : `Replace ${value} with the value of --${name}, which may contain credentials.`,
  );
}

/** DNS names stay as they are. A fixed list may be out of date, so it is replaced by the current members. */
function peersOf({ settings, usesDns, members }: Omit<Growth, "count">): string {
  return usesDns
    ? valueOf(settings, "peers")!
    : members
        .map(({ peerURLs }) => peerURLs[0])
        .sort()
        .join();
}

/**
 * `newName` is already quoted. It replaces this member's name in the paths of its own files. `installer` is a command
 * that takes all settings as flags, and is absent if the member is started directly.
 */
export function commandOf(
  growth: Omit<Growth, "count">,
  own: Readonly<Record<string, string>>,
  newName: string,
  installer?: string,
): string {
  const ownName = valueOf(growth.settings, "name")!;
  const flagOf = ({ name, value }: Setting): string => {
    if (value === "true") return `--${name}`;
    if (value === "false") return `--${name}=false`;
    const isOwnFile =
      isCredentialFile(name) && /(?:cert|key)-file$/.test(name) && !name.startsWith("encryption-");
    const parts = isOwnFile ? splitAtName(value, ownName) : [value];
    return `--${name} ${parts.map((part) => part && shellQuoted(part)).join(newName)}`;
  };
  const first = { peers: peersOf(growth), "cluster-size": String(growth.size), ...own };
  const flags = [
    ...Object.entries(first).map(([name, value]) => ({ name, value })),
    ...inheritedSettings(growth.settings).filter(({ name }) => !(name in first)),
  ];
  return [installer ?? "keelson", ...flags.map(flagOf)].join(" ");
}

/** The settings among `flags` that the operator has given. */
function givenAmong(settings: readonly Setting[], flags: readonly string[]): Setting[] {
  return inheritedSettings(settings, (name) => flags.includes(name)).filter(
    ({ from }) => !derivedOrigins.has(from!),
  );
}

/** The directories and listeners of this member, as far as they also fit another machine. */
export function ownFlagsElsewhere(settings: readonly Setting[]): {
  own: Record<string, string>;
  instructions: string[];
} {
  const own = Object.fromEntries(
    givenAmong(settings, ["data-dir", "wal-dir", "audit-log", ...listeners]).map(({ name, value }) => [
      name,
      value,
    ]),
  );
  const instructions: string[] = [];
  for (const flag of listeners) {
    const urls = own[flag]?.split(",") ?? [];
    const bound = urls.filter((url) => !isLoopbackUrl(url) && !isUnspecifiedHost(hostOfUrl(url)));
    if (bound.length === 0) continue;
    // The wildcard also covers a loopback address with the same port.
    const ports = new Set(bound.map(portOf));
    const wildcards = bound.map((url) =>
      urlOf(schemeOf(url), url.includes("[") ? "::" : "0.0.0.0", portOf(url)),
    );
    own[flag] = [...new Set([...wildcards, ...urls.filter((url) => !ports.has(portOf(url)))])].join();
    instructions.push(`--${flag} listens on all addresses, because the new machine's address is not known.`);
  }
  return { own, instructions };
}

const schemeOf = (url: string): string => url.slice(0, url.indexOf(":"));
const portOf = (url: string): number => Number(/:(\d+)$/.exec(url)?.[1] ?? 0);

/** Unused names that continue the numbering of the members. */
export function freeNames({ settings, members, count, barred = [] }: Growth): string[] {
  const stem = /^(.*?)\d+$/.exec(valueOf(settings, "name")!)?.[1] ?? "m";
  const taken = new Set([...members.map(({ name }) => name), ...barred]);
  let number = members.length;
  return Array.from({ length: count }, () => {
    do number++;
    while (taken.has(`${stem}${number}`));
    return `${stem}${number}`;
  });
}

/** Members on one machine need their own names, directories and ports. */
export function onThisMachine(growth: Omit<Growth, "count">, names: readonly string[]): string[] {
  const { settings, members, leaving = [] } = growth;
  const flags = [
    ...new Set([...listeners.slice(0, 2), ...givenAmong(settings, listeners).map(({ name }) => name)]),
  ];
  const used = new Set([
    ...[...members, ...leaving].flatMap(({ clientURLs, peerURLs }) =>
      [...clientURLs, ...peerURLs].map(portOf),
    ),
    ...flags.map((flag) => portOf(valueOf(settings, flag)!)),
  ]);
  let port = Math.max(2379, ...members.flatMap(({ clientURLs }) => clientURLs.map(portOf)));
  return names.map((name) => {
    const own: Record<string, string> = { name };
    for (const { name: flag, value } of givenAmong(settings, ["data-dir", "wal-dir"]))
      own[flag] = join(dirname(value), flag === "wal-dir" ? `${name}-wal` : name);
    for (const flag of flags) {
      const urls = valueOf(settings, flag)!.split(",");
      // The member inherits the TLS flags, which require a TLS URL.
      const url = urls.find((one) => schemeOf(one).endsWith("s")) ?? urls[0]!;
      while (used.has(++port));
      own[flag] = urlOf(schemeOf(url).replace("unix", "http"), hostOfUrl(url), port);
    }
    return commandOf(growth, own, shellQuoted(name));
  });
}
