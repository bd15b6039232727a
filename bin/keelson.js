#!/usr/bin/env node
// Runs Keelson with the Bun that npm installed, and exits with its exit code. The executable requires neither Node nor Bun.
import { spawn } from "node:child_process";
import { closeSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { constants } from "node:os";
import { dirname, join } from "node:path";
import { isatty } from "node:tty";
import { fileURLToPath } from "node:url";

const here = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));

/**
 * Finds the Bun binary for this platform. The install script of the package "bun" replaces a placeholder with it. If
 * install scripts are disabled, the binary is only in the platform's own package.
 */
function findBun() {
  const bun = createRequire(import.meta.url).resolve("bun/package.json");
  const placed = join(dirname(bun), "bin/bun.exe");
  if (statSync(placed).size > 1_000_000) return placed;
  const processor = process.arch === "arm64" ? "aarch64" : process.arch;
  const isMusl = process.platform === "linux" && !process.report.getReport().header.glibcVersionRuntime;
  return createRequire(bun).resolve(
    `@oven/bun-${process.platform}-${processor}${isMusl ? "-musl" : ""}/bin/bun`,
  );
}

let bun;
try {
  bun = findBun();
} catch (error) {
  const reason = error.message.split("\n", 1)[0];
  process.stderr.write(
    `keelson: cannot find the Bun runtime for this platform (${reason}); run npm install again with --include=optional\n`,
  );
  process.exit(1);
}

const child = spawn(
  bun,
  [
    // Files in the working directory must not affect the code or its settings.
    `--config=${here("bunfig.toml")}`,
    `--tsconfig-override=${here("tsconfig.json")}`,
    "--no-env-file",
    "--no-install",
    "--no-orphans",
    here("src/main.ts"),
    ...process.argv.slice(2),
  ],
  { stdio: "inherit" },
);
for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"]) process.on(signal, () => child.kill(signal));
if (process.env["npm_lifecycle_event"] !== undefined) {
  // npx and npm start run this script in a shell, which exits on a signal without forwarding it.
  const shell = process.ppid;
  setInterval(() => process.ppid !== shell && child.kill("SIGTERM"), 200).unref();
}
child.on("error", (error) => {
  process.stderr.write(`keelson: cannot start Bun: ${error.message}\n`);
  process.exitCode = 1;
});
child.on("exit", (code, signal) => {
  if (signal === "SIGILL") {
    process.stderr.write(
      "keelson: unsupported CPU: x86-64-v2 is required (Intel processors since 2009 support it)\n",
    );
  }
  // Like Bun, Node resets the terminal at exit; see src/server/process/exit.ts. That is useful only after a crash.
  if (signal === null) for (const descriptor of [0, 1, 2]) if (isatty(descriptor)) closeSync(descriptor);
  process.exitCode = code ?? 128 + constants.signals[signal];
});
