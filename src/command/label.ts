/** The command `keelson label`, which shows, sets and removes the name and color of the cluster. */
import { faultOfLabelName, labelColors, labelNameLengthMax } from "../base/domain/cluster-label";
import { BadUsage } from "../config/bad-usage";
import { oneOf } from "../config/flag-types";
import type { LabelJson } from "../rest/operations/label";
import { type Command, command } from "./framework/command-line";
import { flag } from "./framework/flag";
import { clusterFlags, Remote } from "./inspect/remote";
import { safe } from "./inspect/screen";
import { sendRequest } from "./rest-request";
import { printResult } from "./result";

const path = "/label";
const checkWith = "keelson label show";

const describe = ({ name, color }: LabelJson): string => safe(`${name} (${color})`);

const showCommand = command({
  summary: "show the cluster name and color",
  details: "With -w json, the output is null if no label is set.",
  examples: ["%", "% -w json"],
  flags: clusterFlags,
  async run({ flags }) {
    const remote = await Remote.of(flags);
    const { body } = await sendRequest(remote, { method: "GET", path, allowsMissing: true });
    printResult(flags, body ?? null, body === undefined ? "No label is set." : describe(body));
  },
});

const setCommand = command({
  summary: "set the cluster name and color",
  usage: "<name>",
  details:
    `The name can be up to ${labelNameLengthMax} characters long. The console shows it on every page, including ` +
    "the sign-in page. A restore never copies the label from a backup or snapshot.",
  examples: ["% production --color purple", "% staging"],
  flags: {
    color: flag(oneOf(...labelColors), "color in the console (default: the current color, or blue)"),
    ...clusterFlags,
  },
  async run({ flags, arguments: [name] }) {
    const fault = faultOfLabelName(name);
    if (fault !== undefined) throw new BadUsage(`the name ${fault}`);
    const { body } = await sendRequest(await Remote.of(flags), {
      method: "PUT",
      path,
      body: { name, color: flags.color },
      checkWith,
    });
    printResult(flags, body, `Label set to ${describe(body!)}.`);
  },
});

const removeCommand = command({
  summary: "remove the cluster name and color",
  examples: ["%"],
  flags: clusterFlags,
  async run({ flags }) {
    await sendRequest(await Remote.of(flags), { method: "DELETE", path, checkWith });
    printResult(flags, { removed: true }, "Label removed.");
  },
});

export const labelCommand: Command = {
  examples: ["% set production --color purple", "% show"],
  commands: { show: showCommand, set: setCommand, remove: removeCommand },
};
