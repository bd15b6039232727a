/** Chooses a place under /etc/keelson for each file that a setting names, unless the service can use the original. */
import { existsSync, readFileSync, statSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import type { ServerOptions } from "../../../config/server-options";
import type { Variables } from "./environment-file";
import { fileFlags, mapFiles, type SetupInputs } from "./settings";
import { hasAccess, isVisibleToService, isWithin, paths, requireAccess } from "./system";

/** As in the files of `keelson init systemd DIRECTORY`. */
const fixedNames: Variables = {
  KEELSON_CLUSTER_SECRET_FILE: "secrets/cluster-secret",
  KEELSON_APPLY_FILE: "apply.yaml",
  KEELSON_CERTS_DIR: "certs",
};

export interface Copies {
  /** The given variables, with the paths of the copies. */
  readonly variables: Variables;
  /** The source of each copy that does not exist yet. */
  readonly missing: ReadonlyMap<string, string>;
  /** All files that the service reads at its start. */
  readonly inputs: readonly string[];
}

function staysInPlace(path: string, variable: string): boolean {
  if (isWithin(paths.configuration, path)) return true;
  if (variable in fixedNames || !isVisibleToService(path)) return false;
  // A master key is kept off the disk of the data on purpose.
  if (variable.startsWith("KEELSON_ENCRYPTION_") && statSync(path).dev !== statSync("/etc").dev) return true;
  // Another program may renew the file.
  return hasAccess("read", path);
}

/** `installed` has the variables that stay as they are. Throws if the service could not read a file. */
export function planCopies(
  given: Variables,
  installed: Variables,
  options: ServerOptions,
  setup: SetupInputs,
): Copies {
  const sources = new Map<string, string>();
  const inPlace = new Map(setup.issuerFiles.map((path) => [path, "KEELSON_APPLY_FILE"]));

  function place(path: string, variable: string, target: string): string {
    const add = (from: string, to: string): unknown =>
      from === to ? inPlace.set(from, variable) : sources.set(to, from);
    if (variable === "KEELSON_CERTS_DIR") {
      // Only this member's files. The directory may also have the keys of the CAs.
      for (const flag of fileFlags.filter((one) => options.settingOrigins[one] === variable)) {
        const file = options.effectiveFlags[flag]!;
        add(file, join(target, relative(path, file)));
      }
    } else add(path, target);
    if (variable === "KEELSON_APPLY_FILE") {
      // The setup file is copied unchanged, because the members compare theirs.
      const text = readFileSync(path, "utf8");
      for (const file of setup.passwordFiles) {
        const copy = text.includes(file) ? file : join(dirname(target), relative(dirname(path), file));
        if (copy !== file && !isWithin(paths.configuration, copy))
          throw new Error(
            `${path} refers to ${file}; move that file into ${dirname(path)}, or use its absolute path`,
          );
        add(file, copy);
      }
    }
    return target;
  }

  mapFiles(installed, (path, variable) => (variable in given ? path : place(path, variable, path)));
  const variables = mapFiles(given, (path, variable) => {
    if (staysInPlace(path, variable)) return place(path, variable, path);
    let target = join(paths.configuration, fixedNames[variable] ?? `secrets/${basename(path)}`);
    while ((sources.get(target) ?? path) !== path) target += "-2";
    return place(path, variable, target);
  });
  for (const [path, variable] of inPlace) requireAccess(variable, "read", path);
  const missing = new Map<string, string>();
  for (const [target, source] of sources) {
    const content = readFileSync(source);
    if (!existsSync(target)) missing.set(target, source);
    // It may be the only copy of a key, or a secret that has been rotated since.
    else if (!content.equals(readFileSync(target)))
      throw new Error(
        `${source} differs from the installed ${target}; omit its flag, or update the installed file first`,
      );
  }
  return { variables, missing, inputs: [...inPlace.keys(), ...sources.keys()] };
}
