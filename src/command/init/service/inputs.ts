/** Plans the copies in /etc/keelson of the files that the settings name, and checks that the service can read the others. */
import { existsSync, readFileSync, statSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { isDeletedMount } from "../../../base/files/file-mount";
import type { ServerOptions } from "../../../config/server-options";
import { checksumOf, type CopiedFile, type Copy, isInUse, isUnedited, readCopies } from "./copies";
import type { Variables } from "./environment-file";
import { updatesOf } from "./originals";
import { treeOf } from "./ownership";
import { tokenVariable } from "./rules/admin-token";
import {
  hasFixedPath,
  isInstalled,
  isMasterKey,
  isPathFree,
  mayUndoLaterChange,
  type Occupant,
  placementOf,
  secretVariable,
} from "./rules/copy-placement";
import { groupOf, isNeverReplaced } from "./rules/copy-updates";
import { isStandbyFile } from "./rules/standby-files";
import {
  fileFlags,
  filesIn,
  flagOf,
  type Given,
  mapFiles,
  type NamedFile,
  type SetupInputs,
  type Warn,
} from "./settings";
import { hasAccess, isVisibleToService, isWithin, paths, requireAccess } from "./system";

const converted = { variable: "KEELSON_CONFIG_FILE", path: paths.environment, isConverted: true };
/** As in the files of `keelson init systemd DIRECTORY`. */
const fixedNames: Variables = {
  [secretVariable]: "secrets/cluster-secret",
  KEELSON_APPLY_FILE: "apply.yaml",
  KEELSON_CERTS_DIR: "certs",
};

export interface Inputs {
  /** All variables, with the paths of the copies. */
  readonly variables: Variables;
  readonly copies: readonly Copy[];
  /** The original of each file that must be written. */
  readonly missing: ReadonlyMap<string, string>;
  /** A cluster secret that an unfinished run has left where the new one belongs. */
  readonly leftover: string | undefined;
  /** All files that the service reads at its start. */
  readonly files: readonly string[];
}

/** `members` are the files that the service finds through `path`. */
type Input = NamedFile & { readonly members: readonly string[] };

const nameOf = ({ variable, path }: NamedFile): string => fixedNames[variable] ?? `secrets/${basename(path)}`;
const differs = ({ path, checksum }: CopiedFile): boolean =>
  existsSync(path) && checksumOf(readFileSync(path)) !== checksum;

/** The recorded copies, without those that `given` names itself: the operator maintains these in /etc/keelson. */
export function knownCopies(given: Variables): Copy[] {
  return readCopies().filter((copy) => existsSync(copy.path) && (copy.isConverted || !isInUse(copy, given)));
}

/** Warns of the outdated copies that this run does not replace. Returns the files that it can update. */
export function changedFiles(
  installed: Variables,
  copies: readonly Copy[],
  given: Given,
  warn: Warn,
): CopiedFile[] {
  return updatesOf(copies, installed).flatMap(({ group, contents, problem }) => {
    const kept = group.filter(
      ({ variable, isConverted }) => !(isConverted ? given.configFile : variable in given.variables),
    );
    for (const { variable, path, original, isConverted } of kept) {
      const flag = flagOf(variable) ? `--${flagOf(variable)}` : variable;
      const fix = variable === secretVariable ? "rotate the secret in the copy" : `pass ${flag} again`;
      if (original === undefined && !isConverted)
        warn(
          `${path} may be an outdated copy, because its original was not recorded; set ${flag} to the original, or to this path if you maintain it there`,
        );
      else if (problem !== undefined && variable === tokenVariable)
        warn(`cannot copy the admin token: ${problem}. Correct ${original}; if needed, ${fix}`);
      else if (problem !== undefined)
        warn(
          `${original} has changed, but its copy in ${path} has not: ${problem}. To apply the change, ${fix}; to keep the copy, move the original away`,
        );
    }
    return kept.length < group.length ? [] : [...contents.keys()];
  });
}

/** A file in place needs no timer, and takes effect sooner. Keys and secrets are copied only once, so they are left out. */
export function warnOfCopies({ copies, missing }: Inputs, warn: Warn): void {
  const originals = copies
    .filter(
      ({ variable, files }) => !isNeverReplaced(variable) && files.some(({ path }) => missing.has(path)),
    )
    .flatMap(({ original }) => original ?? []);
  if (originals.length > 0)
    warn(
      `using copies of files that the service cannot read: ${originals.join(", ")}. To avoid the copies, move the files to ${paths.configuration}, or keep them outside home and temporary directories; give the group keelson read access, and pass their flags again`,
    );
}

function membersOf({ variable, path }: NamedFile, options: ServerOptions, setup: SetupInputs): string[] {
  // Only this member's files. The directory may also have the keys of the CAs.
  if (variable === "KEELSON_CERTS_DIR") {
    const used = fileFlags.flatMap((flag) =>
      options.settingOrigins[flag] === variable ? options.effectiveFlags[flag]! : [],
    );
    // A later --client-cert-auth needs the clients' CA.
    const cas = used.map((file) => join(dirname(file), "ca.crt")).filter((file) => existsSync(file));
    return [...new Set([...used, ...cas])];
  }
  if (variable === "KEELSON_APPLY_FILE") return [path, ...setup.relativeFiles];
  const isRevoked = variable === tokenVariable && isDeletedMount(path);
  if (!isRevoked && statSync(path, { throwIfNoEntry: false })?.isFile() === true) return [path];
  // These are needed only for a restore, and may be provided then.
  if (variable.startsWith("KEELSON_RESTORE_") && isVisibleToService(path)) return [];
  throw new Error(`${variable}: ${path} does not exist, or is not a regular file`);
}

function needsCopy({ variable, path, members }: Input): boolean {
  const placement = placementOf({
    variable,
    path,
    isVisibleToService: isVisibleToService(path),
    isKeyOnOtherDisk: isMasterKey(variable) && statSync(path).dev !== statSync("/etc").dev,
  });
  if (placement !== "copy unless readable") return placement === "copy";
  return ![path, ...members].filter((one) => existsSync(one)).every((one) => hasAccess("read", one));
}

/** The files keep their relative paths. A setup file is not edited, because the cluster's members compare theirs. */
function copyAt(path: string, { variable, path: original, members }: Input): Copy {
  const files = members.map((file) => ({
    original: file,
    path: join(path, relative(original, file)),
    checksum: checksumOf(readFileSync(file)),
    uid: statSync(file).uid,
  }));
  if (variable !== "KEELSON_CERTS_DIR") return { variable, path, original, files };
  const optional = [join(dirname(members[0] ?? original), "peer-ca.crt"), join(original, "peer")];
  return { variable, path, original, files, absent: optional.filter((one) => !existsSync(one)) };
}

function requireNoNewerCopy(input: Input, installed: Variables, unedited: readonly CopiedFile[]): void {
  if (isInstalled(input)) return;
  const { variable } = input;
  const isCopyOfInput = (file: NamedFile): boolean =>
    file.variable === variable && isInstalled(file) && file.path.endsWith(`/${nameOf(input)}`);
  for (const { path } of filesIn(installed).filter(isCopyOfInput)) {
    for (const file of copyAt(path, input).files) {
      if (!differs(file)) continue;
      const isCopyEdited = !unedited.some((one) => one.path === file.path);
      const isCopyNewer = statSync(file.path).mtimeMs > statSync(file.original).mtimeMs;
      if (mayUndoLaterChange({ variable, isCopyEdited, isCopyNewer }))
        throw new Error(
          `${file.original} differs from the installed ${file.path}, which may be newer; omit its flag, or update the installed file first`,
        );
    }
  }
}

interface OtherCopies {
  /** The files that the new settings use, including those that this run has planned so far. */
  readonly used: readonly CopiedFile[];
  readonly unedited: readonly CopiedFile[];
}

function occupantOf(file: CopiedFile, { used, unedited }: OtherCopies): Occupant {
  const { path, original } = file;
  if (used.some((one) => one.path === path && one.original !== original))
    return "used copy of another original";
  if (!differs(file)) return "nothing, or the same content";
  const isOwn = unedited.some((one) => one.path === path && one.original === original);
  return isOwn ? "unedited copy of the same original" : "other content";
}

/** Plans the copy in the first directory in which the paths of all its files are free. */
function placeCopy(input: Input, others: OtherCopies, attempt = 1): Copy {
  const root = join(paths.configuration, attempt === 1 ? "" : `copy-${attempt}`);
  const copy = copyAt(join(root, nameOf(input)), input);
  const isFree = (file: CopiedFile): boolean => {
    if (!isWithin(root, file.path))
      throw new Error(
        `${input.path} refers to ${file.original}; move that file into ${dirname(input.path)}, or use its absolute path`,
      );
    return isPathFree(input.variable, occupantOf(file, others));
  };
  // In a directory of certificates, a leftover file would change the layout or be trusted as a CA.
  const isWhole = treeOf(copy.path).every((path) => copy.files.some((file) => isWithin(path, file.path)));
  if (hasFixedPath(input.variable)) return copy;
  return isWhole && copy.files.every(isFree) ? copy : placeCopy(input, others, attempt + 1);
}

/** `installed` has the variables of the environment file. Throws if the service could not read a file. */
export function planInputs(
  { variables, configFile }: Given,
  installed: Variables,
  known: readonly Copy[],
  changed: readonly CopiedFile[],
  options: ServerOptions,
  setup: SetupInputs,
): Inputs {
  const inputs = filesIn(variables)
    .filter((file) => !isStandbyFile(file) || existsSync(file.path))
    .map((file) => ({ ...file, members: membersOf(file, options, setup) }));
  const copiedGroups = new Set(inputs.filter(needsCopy).map(({ variable }) => groupOf(variable)));
  const unedited = known.flatMap(({ files }) => files).filter(isUnedited);
  const stillUsed = known.filter((copy) => isInUse(copy, variables));
  const made: Copy[] = [];

  const files = [...setup.absoluteFiles];
  for (const path of files) requireAccess("KEELSON_APPLY_FILE", "read", path);
  for (const input of inputs) {
    requireNoNewerCopy(input, installed, unedited);
    if (copiedGroups.has(groupOf(input.variable)) && !isInstalled(input)) {
      const used = [...made, ...stillUsed].flatMap((copy) => copy.files);
      made.push(placeCopy(input, { used, unedited }));
    } else {
      // A file that this run writes may not exist yet.
      for (const path of input.members)
        if (!changed.some((file) => file.path === path)) requireAccess(input.variable, "read", path);
      files.push(...input.members);
    }
  }
  const copied = made.flatMap((copy) => copy.files);
  if (configFile !== undefined && existsSync(configFile.path)) {
    const { path } = configFile;
    made.push({ ...copyAt(paths.environment, { ...converted, path, members: [path] }), ...converted });
  }
  const byPlace = new Map([...known, ...made].map((copy) => [`${copy.variable} ${copy.path}`, copy]));
  return {
    variables: mapFiles(
      variables,
      (path, variable) =>
        made.find((one) => one.variable === variable && one.original === path)?.path ?? path,
    ),
    copies: [...byPlace.values()],
    missing: new Map(
      [...changed, ...copied.filter((file) => !isUnedited(file))].map(({ path, original }) => [
        path,
        original,
      ]),
    ),
    leftover: made.find(({ variable }) => variable === secretVariable)?.files.find(differs)?.path,
    files: [...files, ...copied.map(({ path }) => path)],
  };
}
