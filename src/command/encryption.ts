/** The command `keelson encryption`. */
import { type Command, command } from "./framework/command-line";
import { flag, nonEmpty } from "./framework/flag";
import { progressOf, reportFlags } from "./framework/report";
import { clusterFlags, Remote } from "./inspect/remote";
import { safe } from "./inspect/screen";
import { runJob } from "./rest-job";
import { printResult } from "./result";

const rotateCommand = command({
  summary: "replace the data keys, and wait until the old ones are gone",
  details:
    "Each member re-encrypts its data while it serves requests. If that pauses, keelson status shows why.",
  examples: ["%", "% --member db-2"],
  flags: {
    member: flag(nonEmpty("member"), "name or ID of one member (default: all encrypted members)", {
      offer: "member",
    }),
    ...clusterFlags,
    ...reportFlags,
  },
  async run({ flags }) {
    const request = { path: "/maintenance/rotate-data-keys", body: { member: flags.member } } as const;
    const result = await runJob(await Remote.of(flags), request, {
      what: "the rotation",
      progress: { ...progressOf(flags), unit: undefined, ifStalled: "check keelson status" },
      ifCanceled: "stopped waiting; the members continue to re-encrypt their data",
      checkWith: "keelson status",
    });
    const text = `Rotated the data key on ${result.members.join(", ")}. The old data keys are removed.`;
    printResult(flags, result, safe(text));
  },
});

export const encryptionCommand: Command = { examples: ["% rotate"], commands: { rotate: rotateCommand } };
