/** Tells Keelson's files from those of other programs, and gives them to the service's user. */
import { chmodSync, existsSync, lchownSync, lstatSync, readdirSync, type Stats, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { systemDisk } from "../../../storage/disk";
import { makeReadableDirectory } from "../directory";
import { hasAccess, isWithin, type Owner, paths, realPathOf, requireAccess, serviceIds } from "./system";

/** What a member creates in its data directory, and in the subdirectories that {@link contentsOf} looks into. */
const ownNames = [
  /^(?:LOCK|log|audit|snapshots|previews|restores|incoming-snapshot|fixtures|proxy|unfinished|\.restoring|\.converting)$/,
  /^(?:(?:keyring|managed|join|last-download)\.json|start\.reserve|secure-mode|damage-found|forced-new-cluster|lost-history|moved-from|taken-from-etcd)/,
  /^(?:(?:state|index|set-aside|previous|member\.etcd)-\d|previous\.mov|secret-required-|state\.db|member$)/,
  /^(?:[0-9a-f]{16}(?:\.wal|-)|audit(?:-\d.*)?\.log|(?:snapshot|taking)-\w+\.tmp)/,
];
/** Other programs use these names too. */
const commonNames = new Set(["log", "audit", "snapshots"]);

export interface Contents {
  readonly directory: string;
  /** These belong to Keelson with all that they contain. */
  readonly own: readonly string[];
  readonly foreign: readonly string[];
  /** The symbolic link that leads to the directory. */
  readonly link?: string | undefined;
}

/** Without these limits, the member's user could gain ownership of any directory by linking to it. */
function mayFollowLink(path: string, linkUid: number, isBehindLink: boolean): boolean {
  const target = statSync(path, { throwIfNoEntry: false });
  if (!target?.isDirectory() || isBehindLink) return false;
  return linkUid === 0 || [linkUid, serviceIds().uid].includes(target.uid);
}

/** A directory of a member, followed by those that it contains or links to. `others` are its other directories. */
export function contentsOf(directory: string, others: readonly string[], link?: string): Contents[] {
  const [own, foreign, nested]: [string[], string[], Contents[]] = [[], [], []];
  for (const name of systemDisk().list(directory)) {
    const path = join(directory, name);
    const stats = lstatSync(path, { throwIfNoEntry: false });
    if (stats === undefined || name === "lost+found" || others.includes(path)) continue;
    if (!ownNames.some((pattern) => pattern.test(name))) foreign.push(path);
    else if (stats.isSymbolicLink()) {
      if (!mayFollowLink(path, stats.uid, link !== undefined))
        throw new Error(
          `${path} is a link to ${realPathOf(path)}, which is not a directory of the same owner`,
        );
      nested.push(...contentsOf(realPathOf(path), others, path));
    } else if (commonNames.has(name) && stats.isDirectory()) {
      const inner = contentsOf(path, others);
      if (inner[0]!.own.length === 0 && inner[0]!.foreign.length > 0) foreign.push(path);
      else nested.push(...inner);
    } else own.push(path);
  }
  return [{ directory, own, foreign, link }, ...nested];
}

/** systemd gives the state directory to the service in any case. */
export const isShared = ({ directory, foreign }: Contents): boolean =>
  foreign.length > 0 && !isWithin(paths.state, directory);

/** Throws if the service could not write to a directory that stays in place, even after {@link handOverData}. */
export function requireUsable(contents: Contents): void {
  const { directory, foreign } = contents;
  if (!isShared(contents) || hasAccess("write to", directory)) return;
  const { uid, gid, mode } = statSync(directory);
  const groupHasExtraAccess = ((mode >> 3) & ~mode & 0o7) !== 0;
  // Changing the directory's group would take access away from its current group.
  if (gid !== uid && groupHasExtraAccess)
    requireAccess(`${foreign[0]} belongs to another program`, "write to", directory);
}

/** The path and all that it contains, without following links. */
export function treeOf(path: string): string[] {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (!stats?.isDirectory()) return stats === undefined ? [] : [path];
  return [path, ...readdirSync(path).flatMap((name) => treeOf(join(path, name)))];
}

/** Registers how to reverse a change. Call it before the change, which may fail halfway. */
export type OnUndo = (undo: () => unknown) => void;

/** Gives the listed files to the service's user. An undo gives those that were created meanwhile to `former`. */
export function handOver(
  list: () => string[],
  former: Owner | undefined,
  onUndo: OnUndo,
  isWanted: (stats: Stats) => boolean = () => true,
): void {
  const statsOf = () => list().map((path) => [path, lstatSync(path, { throwIfNoEntry: false })] as const);
  const before = new Map(statsOf());
  const { uid, gid } = serviceIds();
  onUndo(() => {
    for (const [path, stats] of statsOf()) {
      const owner = before.get(path) ?? former;
      if (stats?.uid === uid && owner !== undefined && owner.uid !== uid)
        lchownSync(path, owner.uid, owner.gid);
    }
  });
  for (const [path, stats] of before)
    if (stats && stats.uid !== uid && isWanted(stats)) lchownSync(path, uid, gid);
}

/**
 * A directory that other programs use too keeps its owner. The service's group may create files there, and the sticky bit
 * keeps it from renaming or deleting theirs.
 */
export function handOverData(
  directories: readonly string[],
  former: Owner | undefined,
  onUndo: OnUndo,
): void {
  for (const path of directories) {
    makeReadableDirectory(dirname(path));
    systemDisk().makeDirectory(path);
  }
  const contents = (): Contents[] => directories.flatMap((path) => contentsOf(path, directories));
  const filesOf = (one: Contents): string[] => [
    ...(isShared(one) ? [] : [one.directory]),
    ...one.own.flatMap(treeOf),
  ];
  handOver(
    () => [...(existsSync(paths.state) ? [realPathOf(paths.state)] : []), ...contents().flatMap(filesOf)],
    former,
    onUndo,
  );
  for (const { directory } of contents().filter(isShared)) {
    if (hasAccess("write to", directory)) continue;
    const { uid, gid, mode } = statSync(directory);
    onUndo(() => {
      chmodSync(directory, mode);
      lchownSync(directory, uid, gid);
    });
    lchownSync(directory, uid, serviceIds().gid);
    chmodSync(directory, mode | 0o1070);
  }
}
