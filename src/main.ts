/**
 * Entry point of the executable. Loads only the modules of the requested command, because a health check runs
 * every few seconds and should start quickly.
 */
import { isCommandName, links, loadCommand } from "./command/commands";
import type { Command } from "./command/framework/command-line";
import type { TopLevel } from "./command/top-level";

/** The name under which the program was invoked. In the container image, it may also be `etcdctl` or `etcdutl`. */
const name = process.argv0.slice(process.argv0.lastIndexOf("/") + 1);
const words = process.argv.slice(2);
const [first, ...rest] = words;

if (first?.startsWith("__complete"))
  await (await import("./command/completion/complete")).runComplete(name, words);
else if (first === "__backup-folder")
  (await import("./destination/folder-helper")).serveFolder(rest[0] ?? "");
else if (first === "__refresh-copies")
  (await import("./command/init/service/refresh-copies")).refreshCopies();
else if (name === "etcdctl" || name === "etcdutl") await runCommand(name, await links[name](), words);
else if (isCommandName(first)) await runCommand(`keelson ${first}`, await loadCommand(first, rest), rest);
else {
  (await import("./server/process/runtime-settings")).applyRuntimeSettings();
  await runTopLevel((await import("./command/top-level")).parseTopLevel(words, process.env));
}

async function runCommand(fullName: string, command: Command, argv: readonly string[]): Promise<void> {
  const { runProgram } = await import("./command/framework/program");
  process.exitCode = await runProgram(fullName, command, argv);
  if (command.conventions?.exitsAtOnce) process.exit();
}

async function runTopLevel(parsed: TopLevel): Promise<void> {
  // Ignore write errors on stdout and stderr: a reader such as head(1) may close the pipe early, or a disk may be full.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
  switch (parsed.kind) {
    case "server": {
      const { StopSignals } = await import("./server/process/stop-signals");
      const signals = new StopSignals();
      const { serve } = await import("./server/process/serve");
      const asEtcd = name === "etcd";
      await serve({ ...parsed.options, keepsRevisions: asEtcd }, parsed.warnings, asEtcd, signals);
      break;
    }
    case "check": {
      const { showSettings } = await import("./command/check");
      const { refusalOfEmptyStart } = await import("./server/restore-from/empty-start-refusal");
      const { refusalOfRootPassword } = await import("./server/root-password");
      const { refusalOfMasterKey } = await import("./server/key-ring");
      const { refusalOfLowHold } = await import("./server/low-hold");
      const refusal =
        refusalOfLowHold(parsed.options) ??
        (await refusalOfMasterKey(parsed.options)) ??
        (await refusalOfRootPassword(parsed.options)) ??
        (await refusalOfEmptyStart(parsed.options));
      process.exitCode = showSettings({ ...parsed, refusal });
      break;
    }
    case "print":
      process.stdout.write(parsed.text);
      break;
    case "unknown":
      await runTopLevel((await import("./command/unknown-command")).refuseUnknown(parsed));
      break;
    case "refused":
      if (parsed.json !== undefined) process.stdout.write(`${JSON.stringify(parsed.json)}\n`);
      process.stderr.write(`${parsed.line}\n`);
      process.exitCode = parsed.exitCode;
      break;
    case "command":
      await runCommand(`keelson ${parsed.name}`, await loadCommand(parsed.name, parsed.words), parsed.words);
  }
}
