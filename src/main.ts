/**
 * Entry point of the executable. Loads only the modules of the requested command, because a health check runs
 * every few seconds and should start quickly.
 */
import { commandNamed } from "./command/commands";
import type { ParsedCommand } from "./command/parse";

/** The name under which the program was invoked. In the container image, it may also be `etcdctl` or `etcdutl`. */
const name = process.argv0.slice(process.argv0.lastIndexOf("/") + 1);
const words = process.argv.slice(2);
const row = commandNamed(words[0]);

if (words[0]?.startsWith("__complete"))
  await (await import("./command/completion/complete")).runComplete(name, words);
else if (words[0] === "__backup-folder")
  (await import("./backup/stores/folder-helper")).serveFolder(words[1] ?? "");
else if (name === "etcdctl") await (await import("./command/ctl/ctl")).runCtl(words, name);
else if (name === "etcdutl")
  process.exitCode = await (await import("./command/utl/etcdutl")).runEtcdutl(words, name);
else {
  // Ignore write errors on stdout and stderr: a reader such as head(1) may close the pipe early, or a disk may be full.
  // `ctl` skips this to start faster: the first access to `process.stdout` or `process.stderr` loads slow modules.
  if (row?.name !== "ctl")
    for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
  if (row !== undefined) process.exitCode = await row.run(words.slice(1));
  else await run((await import("./command/parse")).parseCommandLine(words, process.env));
}

async function run(command: ParsedCommand): Promise<void> {
  switch (command.kind) {
    case "server": {
      const { StopSignals } = await import("./process/stop-signals");
      const signals = new StopSignals();
      const { serve } = await import("./process/serve");
      await serve(command.options, command.warnings, name === "etcd", signals);
      break;
    }
    case "check": {
      const { showSettings } = await import("./command/check");
      process.exitCode = showSettings(command);
      break;
    }
    case "print":
      process.stdout.write(command.text);
      break;
    case "refused":
      if (command.json !== undefined) process.stdout.write(`${JSON.stringify(command.json)}\n`);
      process.stderr.write(`${command.line}\n`);
      process.exitCode = command.exitCode;
      break;
    default:
      process.exitCode = await commandNamed(command.kind)!.run(command.arguments);
  }
}
