/** `keelson moment restore NAME`, which runs `keelson restore --to NAME` with the flags that apply to a moment. */
import { faultOfName } from "../../base/domain/history-point";
import { BadUsage } from "../../config/bad-usage";
import { command, CommandLine } from "../framework/command-line";
import { confirmFlags } from "../framework/confirm";
import { reportFlags } from "../framework/report";
import { restoreCommand, restoreFlags } from "../restore/restore";
import { commonFlags } from "./common";

export const momentRestoreCommand = command({
  summary: "restore the keys of a moment",
  usage: "<name>",
  details:
    "Shows which keys differ, prompts for confirmation, and writes the old values as new revisions. " +
    "Keys that were added after the moment are deleted, unless you pass --keep-added. Requires the " +
    "root role. Exit code: 0 success, 1 failure, 2 invalid usage, 3 some keys were skipped.",
  examples: ["% before-deploy --dry-run", "% before-deploy --prefix app/ --yes"],
  flags: {
    prefix: restoreFlags.prefix,
    "only-key": restoreFlags["only-key"],
    "keep-added": {
      ...restoreFlags["keep-added"],
      help: "do not delete keys that were added after the moment",
    },
    limit: restoreFlags.limit,
    ...confirmFlags,
    ...commonFlags,
    ...reportFlags,
  },
  run(call) {
    const [name] = call.arguments;
    // Otherwise "5m" or "812" would be restored as a time or a revision.
    const fault = faultOfName(name);
    if (fault !== undefined) throw new BadUsage(fault);
    // `--keys-only` ensures that the store is never replaced as a whole, whatever the source of the keys.
    const line = new CommandLine(restoreCommand, [`--to=${name}`, "--keys-only"]);
    for (const flag of call.line.flags.keys()) for (const text of call.line.all(flag)) line.set(flag, text);
    return restoreCommand.run!({ ...call, line: line.finished(call.environment) });
  },
});
