/** The executable under all its names, and a shell to use it in. */
import { symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { buildExecutable } from "../tools/executable";
import { scratchDir } from "../tools/server";

let folder: string | undefined;

/** A folder with keelson, etcdctl and etcdutl. Built once, because hundreds of starts from the sources take too long. */
export function programFolder(): string {
  if (folder !== undefined) return folder;
  const made = scratchDir("programs");
  symlinkSync(resolve(process.env["KEELSON_BINARY"] || buildExecutable()), join(made, "keelson"));
  for (const name of ["etcdctl", "etcdutl"]) symlinkSync("keelson", join(made, name));
  return (folder = made);
}

/** Runs a script in bash, with only these variables, and by default with our programs first on the PATH. */
export async function shell(
  script: string,
  variables: Readonly<Record<string, string>> = {},
  cwd = scratchDir("shell"),
) {
  const env = {
    PATH: `${programFolder()}:${process.env["PATH"]}`,
    HOME: cwd,
    TMPDIR: cwd,
    LANG: "C.UTF-8",
    ...variables,
  };
  const child = Bun.spawn(["bash", "-c", script], { cwd, env, stdin: "ignore", stderr: "pipe" });
  const [out, error, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { out, error, code };
}

/** For scripts: `await COMMAND` repeats it until it succeeds, and `has TEXT FILE` waits for a text in a file. */
export const waitingFunctions = `
await() { local end=$((SECONDS + 30)); until eval "$1" >/dev/null 2>&1; do [ $SECONDS -lt $end ] || { echo "never: $1"; return 1; }; sleep 0.02; done; }
has() { await "grep -qa -- '$1' $2"; }
`;
