/**
 * Finds the TLS files in the directory of `--certs-dir`. Symbolic links are never resolved: Kubernetes rotates a secret
 * by replacing the link `..data`, and the paths must lead to the new files afterwards.
 */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { BadValue } from "./flag-types";
import { certificateFlags, flagName, type FlagNames } from "../client/flag-names";

export interface TlsPaths {
  readonly certFile: string;
  readonly keyFile: string;
  readonly caFile: string;
}

/** The paths at which the layout has its files. They may not exist; see {@link requireFile}. */
export interface MemberPaths {
  readonly client: TlsPaths;
  readonly peer: TlsPaths;
}

export interface MemberChoice {
  readonly name: string;
  /** Whether the only member in the directory is chosen, whatever its name. */
  readonly acceptsOnlyMember: boolean;
}

/** Throws {@link BadValue} if the directory has no layout, several, or no files for this member. */
export function memberPathsIn(directory: string, choice: MemberChoice): MemberPaths {
  const { layout, members } = contentsOf(directory);
  if (layout === "secret") {
    const [client, peerFolder] = [pathsOf(directory, "tls"), join(directory, "peer")];
    return { client, peer: existsSync(peerFolder) ? pathsOf(peerFolder, "tls") : client };
  }
  const folder = layout === "member" ? directory : join(directory, chooseMember(directory, members, choice));
  // Without this check, a forgotten file would make the peer port trust the clients' CA.
  const hasPeerCa = [folder, directory].some((one) => existsSync(join(one, "peer-ca.crt")));
  return {
    client: pathsOf(folder, "server"),
    peer: pathsOf(folder, "peer", hasPeerCa ? "peer-ca" : "ca"),
  };
}

/** The CA of the servers, or undefined if the directory has none. Throws {@link BadValue}. */
export function clientCaIn(directory: string, flagNames?: FlagNames): string | undefined {
  const { layout, names } = contentsOf(directory);
  if (names.includes("ca.crt")) return join(directory, "ca.crt");
  if (layout === "secret") return undefined;
  throw new BadValue(
    `${join(directory, "ca.crt")} not found; add the CA certificate, or pass ${flagName("cacert", flagNames)}`,
  );
}

/** The certificate that a client presents, or undefined if the directory has none. Throws {@link BadValue}. */
export function clientPairIn(
  directory: string,
  user: string | undefined,
  flagNames?: FlagNames,
): Omit<TlsPaths, "caFile"> | undefined {
  const { layout, names } = contentsOf(directory);
  if (layout !== "issuer") return pathsOf(directory, layout === "secret" ? "tls" : "server");
  const clients = names
    .filter((name) => name.endsWith(".crt") && name !== "ca.crt" && name !== "peer-ca.crt")
    .map((name) => name.slice(0, -".crt".length));
  if (clients.length === 0) return undefined;
  const preferred = [user, "root", "client"].find((name) => name !== undefined && clients.includes(name));
  if (preferred === undefined && clients.length > 1) {
    const files = clients.map((name) => `${name}.crt`).join(", ");
    throw new BadValue(
      `${directory} has several client certificates (${files}); choose one with ${certificateFlags(flagNames)}`,
    );
  }
  return pathsOf(directory, preferred ?? clients[0]!);
}

/** Returns `path`. If it does not exist, throws {@link BadValue} with `fix` as the advice. */
export function requireFile(path: string, fix: string): string {
  if (existsSync(path)) return path;
  throw new BadValue(`${path} not found; ${fix}`);
}

function pathsOf(folder: string, pair: string, ca = "ca"): TlsPaths {
  return {
    certFile: join(folder, `${pair}.crt`),
    keyFile: join(folder, `${pair}.key`),
    caFile: join(folder, `${ca}.crt`),
  };
}

interface CertsDirContents {
  /** A Kubernetes TLS secret, one member's folder from `keelson certs`, or the whole output of that command. */
  readonly layout: "secret" | "member" | "issuer";
  readonly names: readonly string[];
  readonly members: readonly string[];
}

function contentsOf(directory: string): CertsDirContents {
  const names = list(directory);
  const members = names.filter((name) => existsSync(join(directory, name, "server.crt")));
  const marks = {
    secret: names.find((name) => name === "tls.crt" || name === "tls.key"),
    member: names.find((name) => name === "server.crt" || name === "server.key"),
    issuer: members[0] === undefined ? undefined : join(members[0], "server.crt"),
  };
  const layouts = (["secret", "member", "issuer"] as const).filter((layout) => marks[layout] !== undefined);
  if (layouts.length > 1) {
    const files = layouts.map((layout) => marks[layout]).join(" and ");
    throw new BadValue(`${directory} is ambiguous: it contains both ${files}; keep only one layout in it`);
  }
  return { layout: layouts[0] ?? "issuer", names, members };
}

function list(directory: string): string[] {
  try {
    // Kubernetes keeps the versions of a volume in folders whose names begin with two dots.
    return readdirSync(directory)
      .filter((name) => !name.startsWith("."))
      .sort();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENOENT")
      throw new BadValue(`directory ${directory} does not exist; "keelson certs" creates it`);
    if (code === "ENOTDIR") throw new BadValue(`${directory} is not a directory`);
    throw new BadValue(`cannot read directory ${directory} (${code}); check its owner and permissions`);
  }
}

function chooseMember(directory: string, members: readonly string[], choice: MemberChoice): string {
  const { name, acceptsOnlyMember } = choice;
  if (members.includes(name)) return name;
  const qualified = members.filter((member) => member.startsWith(`${name}.`));
  if (qualified.length === 1) return qualified[0]!;
  if (qualified.length > 1) {
    throw new BadValue(
      `${directory} has several subdirectories for member "${name}" (${qualified.join(", ")}); pass one of them as the directory`,
    );
  }
  if (members.length === 1 && acceptsOnlyMember) return members[0]!;
  if (members.length === 0) {
    throw new BadValue(
      `no server certificate found in ${directory}: expected tls.crt, server.crt or ${name}/server.crt; ` +
        "check the path and the permissions of its subdirectories",
    );
  }
  throw new BadValue(
    `${join(directory, name, "server.crt")} not found; the directory has certificates for ${members.join(", ")}. ` +
      `Set --name to one of them, or run "keelson certs --dir ${directory} ${name}=ADDRESS"`,
  );
}
