/**
 * Runs a program as root in new network, mount and PID namespaces. Bridges, mounts and processes that it creates are
 * invisible to the host, and the kernel removes them all when the program exits.
 */
import { test } from "bun:test";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { killAtExit } from "../../tools/children";
import { asRoot, ensureDebianProgram, repositoryDir, runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";

const marker = "TEST_ISOLATED";

export const isIsolated = process.env[marker] === "1";

/** `bash` is PID 1 and reaps orphans. It exits with the program, or when its input closes because the caller died. */
const init = `exec 3<&0; read -r <&3 & "$@" </dev/null & wait -n`;

/** Resolves to the exit code. The output goes to this process's output. */
export async function runIsolated(command: readonly string[]): Promise<number> {
  ensureDebianProgram("ip");
  const root = asRoot();
  const scratch = scratchDir("isolated");
  const passed = Object.entries(process.env).filter(([name]) =>
    /^(?:KEELSON_|TEST_|XDG_|HOME$|CI$)/.test(name),
  );
  const env = {
    ...Object.fromEntries(passed),
    [marker]: "1",
    PATH: `${process.env["PATH"]}:/usr/sbin`,
    TMPDIR: scratch,
  };
  const [program, ...args] = [
    root,
    ["env", "-i", ...Object.entries(env).map(([name, value]) => `${name}=${value}`)],
    ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"],
    ["bash", "--norc", "-c", init, "init", ...command],
  ].flat();
  const child = spawn(program!, args, { cwd: repositoryDir, stdio: ["pipe", "inherit", "inherit"] });
  killAtExit(child);
  const [code] = (await once(child, "close")) as [number | null];
  // Otherwise the caller could not delete what root and the containers wrote.
  if (root.length > 0) runToEnd([...root, "chown", "-hR", String(process.getuid?.()), scratch]);
  return code ?? 1;
}

/**
 * Declares a test whose body runs isolated, in a second `bun test` of `file`. That process cannot reach a registry, so
 * `prepare` installs the tools first.
 */
export function isolatedTest(
  file: string,
  name: string,
  body: () => Promise<void>,
  prepare?: () => void,
): void {
  test(name, async () => {
    if (isIsolated) await body();
    else {
      prepare?.();
      const code = await runIsolated([process.execPath, "test", file, "-t", `^${RegExp.escape(name)}$`]);
      if (code !== 0) throw new Error(`the isolated test exited with code ${code}; its output is above`);
    }
  });
}
