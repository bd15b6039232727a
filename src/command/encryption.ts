/** The command `keelson encryption`. */
import { printableJson } from "../base/text/printable-json";
import type { JobJson } from "../rest/operations/maintenance";
import { clusterFlags, nonEmpty } from "./backup/common";
import { type Command, command } from "./framework/command-line";
import { flag } from "./framework/flag";
import { printLines } from "./framework/output";
import { progressOf, reportFlags } from "./framework/report";
import { Remote } from "./inspect/remote";
import { safe } from "./inspect/screen";
import { followJob } from "./rest-job";
import { sendRequest } from "./rest-request";

const checkWith = "keelson status";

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
    const { client, body } = await sendRequest<JobJson>(await Remote.of(flags), {
      method: "POST",
      path: "/maintenance/rotate-data-keys",
      body: { member: flags.member },
      checkWith,
    });
    const result = await followJob<{ members: string[] }>(client, body!.id, {
      what: "the rotation",
      progress: { ...progressOf(flags), unit: undefined },
      ifCanceled: "stopped waiting; the members continue to re-encrypt their data",
      checkWith,
    });
    const text = `Rotated the data key on ${result.members.join(", ")}. The old data keys are removed.`;
    printLines([flags.writeOut === "json" ? printableJson(result) : safe(text)]);
  },
});

export const encryptionCommand: Command = { examples: ["% rotate"], commands: { rotate: rotateCommand } };
